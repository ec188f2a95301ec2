package stream

import (
	"context"
	"net/http"

	"github.com/leatlog/leat/internal/plan"
)

// Tracer records spans for the work that an app does. Create one with tracing.New, which accepts any OpenTelemetry
// provider.
type Tracer interface {
	// Handler wraps an HTTP handler so that each request is served in a span.
	Handler(http.Handler) http.Handler
	// Flush exports the spans that have ended.
	Flush(context.Context) error

	sealedTracer
}

// sealedTracer gives the embedded interface an unexported name.
type sealedTracer = plan.SealedTracer
