package main

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/leatlog/leat/stream/tracing"
)

var payments = paymentService()

// paymentService returns PAYMENTS_URL, or else starts a stand-in that accepts every card except "declined".
func paymentService() string {
	if url := os.Getenv("PAYMENTS_URL"); url != "" {
		return url
	}
	return httptest.NewServer(tracer.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), `"declined"`) {
			http.Error(w, "the card was declined", http.StatusPaymentRequired)
		}
	}))).URL
}

var tracer = newTracer()

// newTracer returns a tracer that prints its spans if PRINT_SPANS is set. A real shop would export them to a collector.
func newTracer() *tracing.Tracer {
	if os.Getenv("PRINT_SPANS") != "" {
		exporter, err := stdouttrace.New()
		if err != nil {
			log.Fatal(err)
		}
		otel.SetTracerProvider(sdk.NewTracerProvider(sdk.WithBatcher(exporter)))
	}
	return tracing.New(nil)
}
