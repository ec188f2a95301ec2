package report

import "github.com/leatlog/leat/internal/plan"

// TraceContext identifies a span in W3C Trace Context format. The zero value means no span.
//
//	struct {
//		Parent, State string // the values of the traceparent and tracestate headers
//	}
type TraceContext = plan.TraceContext
