package report

// TraceContext identifies a span in W3C Trace Context format. The zero value means no span.
type TraceContext struct {
	// Parent and State are the values of the traceparent and tracestate headers.
	Parent, State string
}
