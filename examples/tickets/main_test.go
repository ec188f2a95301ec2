package main

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream/eventsource"
	"github.com/leatlog/leat/stream/program"
)

func TestChargeWithoutAnAnswerIsRefunded(t *testing.T) {
	eventsource.Given(t, orders, Placed{"c-1", "A7"}, Progressed{Status: "paying"}).
		When(Expired{}).Then().
		When(eventsource.Result[Charge, struct{}]{ID: "p-1", Err: eventsource.ErrUnknownOutcome}).
		Then(eventsource.Sent{Key: "A7", Command: Free{}}, eventsource.Called{Call: Refund{"p-1"}},
			Progressed{"refunding", "the payment service has not answered"})
}

// request sends a request such as "PUT /orders/o-1". id is its idempotency key and its correlation. The status is 0 if there is no answer.
func request(ctx context.Context, address, line, id, body string) (status int, answer string) {
	method, path, _ := strings.Cut(line, " ")
	r, _ := http.NewRequestWithContext(ctx, method, "http://"+address+path, strings.NewReader(body))
	r.Header.Set("Idempotency-Key", id)
	r.Header.Set("X-Correlation-Id", id)
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, string(text)
}

// serves reports whether a process is serving HTTP and can reach the entities.
func serves(ctx context.Context, address string) bool {
	_, answer := request(ctx, address, "GET /seats/none", "", "")
	return strings.Contains(answer, "not-found")
}

func TestAsInTheReadme(t *testing.T) {
	t.Parallel()
	address := brokertest.FreeAddress(t)
	p := program.New("tickets", shop(""), program.Serve(serve))
	p.Args = []string{"--data-dir", t.TempDir(), "--listen", "127.0.0.1:0", "--http", address}
	p.Stderr = t.Output()
	ended := make(chan error)
	go func() { ended <- p.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	await.True(t, "the shop is open", func() bool { return serves(t.Context(), address) })
	for _, step := range []struct{ request, id, body, want string }{
		{"PUT /customers/c-1", "", `{"email":"ada@example.org"}`, "Applied"},
		{"GET /customers/c-1", "", "", "active"},
		{"PUT /customers/c-2", "", `{"email":"Ada@example.org"}`, "Applied"},
		{"GET /customers/c-2", "", "", "refused"},
		{"PUT /orders/o-1", "", `{"customer":"c-1","seat":"A7"}`, "Placed"},
		{"GET /orders/o-1", "", "", "held"},
		{"POST /orders/o-1/pay", "pay-1", `{"card":"visa"}`, "paying"},
		{"GET /orders/o-1", "", "", "sold"},
		{"POST /orders/o-1/pay", "pay-1", `{"card":"visa"}`, "paying"},
		{"PUT /orders/o-2", "", `{"customer":"c-1","seat":"A7"}`, "Placed"},
		{"GET /orders/o-2", "", "", "the seat is taken"},
		{"POST /orders/o-1/cancel", "", "", "refunding"},
		{"GET /orders/o-1", "", "", "refunded"},
		{"PUT /orders/o-3", "", `{"customer":"c-1","seat":"A7"}`, "Placed"},
		{"GET /orders/o-3", "", "", "held"},
		{"POST /orders/o-3/pay", "", `{"card":"declined"}`, "paying"},
		{"GET /orders/o-3", "", "", "the card was declined"},
		{"GET /customers/c-1/email", "", "", "ada@example.org"},
		{"DELETE /customers/c-1", "", "", "left"},
		{"GET /customers/c-1/email", "", "", `"erased"`},
		{"PUT /customers/c-1", "", `{"email":"ada@example.org"}`, `"erased"`},
		{"DELETE /customers/c-2", "", "", "left"},
		{"PUT /customers/c-3", "", `{"email":"ada@example.org"}`, "Applied"},
		{"GET /customers/c-3", "", "", "active"},
	} {
		if _, answer := request(t.Context(), address, step.request, step.id, step.body); !strings.Contains(answer, step.want) {
			t.Fatalf("%s: the answer lacks %s: %s", step.request, step.want, answer)
		}
	}
}
