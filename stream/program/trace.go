package program

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/stream"
)

// Trace enables tracing for the program's HTTP handlers and its app:
//
//	program.Main("shop", t, program.Trace(tracing.New(provider)))
//
// Health probes and /metrics aren't traced. On exit, the program waits up to five seconds for the remaining spans to
// be exported.
func Trace(t stream.Tracer) Part {
	return Part{tracer: t, configure: func(c *stream.Config) { c.Tracer = t }}
}

// tracer returns the tracer of the program, or nil.
func (p *Program) tracer() (last stream.Tracer) {
	for _, part := range p.parts {
		if part.tracer != nil {
			last = part.tracer
		}
	}
	return last
}

// traced returns a handler that traces the requests for the program's own pages.
func traced(t stream.Tracer, pages http.Handler) http.Handler {
	inSpan := t.Handler(pages)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if slices.Contains(ownPages, r.URL.Path) {
			pages.ServeHTTP(w, r)
		} else {
			inSpan.ServeHTTP(w, r)
		}
	})
}

func flushSpans(t stream.Tracer, log zerolog.Logger) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if err := t.Flush(ctx); err != nil {
		log.Warn().Err(err).Msg("the last spans were not exported, so their traces are incomplete")
	}
}
