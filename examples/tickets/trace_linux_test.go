package main

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.opentelemetry.io/otel"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/pgtest"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/program"
)

// recorder installs a global tracer provider that records spans. Tests share it, because a process can set that
// provider only once.
var recorder = sync.OnceValue(func() *tracetest.SpanRecorder {
	r := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(sdk.NewTracerProvider(sdk.WithSpanProcessor(r)))
	return r
})

// pathsOf returns the path from root to each span in a trace.
func pathsOf(spans []sdk.ReadOnlySpan, id trace.TraceID, root trace.SpanID, before string) (paths []string) {
	for _, s := range spans {
		if s.SpanContext().TraceID() == id && s.Parent().SpanID() == root {
			path := before + " > " + s.Name()
			paths = append(append(paths, path), pathsOf(spans, id, s.SpanContext().SpanID(), path)...)
		}
	}
	return paths
}

func TestOneTraceFromTheRequestToTheRow(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	spans := recorder()
	database := pgtest.New(t)
	address := brokertest.FreeAddress(t)
	p := program.New("tickets", shop(database.URL), program.Serve(serve), program.Trace(tracer))
	p.Args = []string{"--data-dir", t.TempDir(), "--listen", "127.0.0.1:0", "--http", address}
	p.Stderr = t.Output()
	ended := make(chan error)
	go func() { ended <- p.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	await.True(t, "the shop is ready", func() bool {
		status, answer := request(t.Context(), address, "GET /readyz", "", "")
		return status == http.StatusOK && answer == "ok\n"
	})
	for _, step := range []struct{ request, body, want string }{
		{"PUT /customers/c-1", `{"email":"ada@example.org"}`, "Applied"},
		{"GET /customers/c-1", "", "active"},
		{"PUT /orders/o-1", `{"customer":"c-1","seat":"A7"}`, "Placed"},
		{"GET /orders/o-1", "", "held"},
	} {
		if _, answer := request(t.Context(), address, step.request, "", step.body); !strings.Contains(answer, step.want) {
			t.Fatalf("%s: the answer lacks %s: %s", step.request, step.want, answer)
		}
	}

	id := trace.TraceID([]byte(rand.Text()))
	browser := trace.SpanID{1}
	pay, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+address+"/orders/o-1/pay", strings.NewReader(`{"card":"visa"}`))
	pay.Header.Set("Traceparent", fmt.Sprintf("00-%s-%s-01", id, browser))
	response, err := http.DefaultClient.Do(pay)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatal(response, err)
	}
	response.Body.Close()

	const (
		called = "browser > POST /orders/{key}/pay > send orders-commands > process orders-commands > decide orders Pay > call orders Charge"
		sold   = called + " > process orders-commands > decide orders Charge > process seats-commands > decide seats Sell" +
			" > process orders-commands > decide orders Sell > process orders-events"
	)
	var paths []string
	defer func() { t.Logf("the trace:\n%s", strings.Join(paths, "\n")) }()
	await.True(t, "the trace reaches the payment service and the database", func() bool {
		paths = pathsOf(spans.Ended(), id, browser, "browser")
		// If the table update is batched with earlier events, there is an extra span in between.
		return slices.Contains(paths, called+" > POST") &&
			(slices.Contains(paths, sold+" > write rows") || slices.Contains(paths, sold+" > update all-orders > write rows"))
	})
	database.Expect(t, "select status from orders where id = 'o-1'", "[[sold]]")
}
