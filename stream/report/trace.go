package report

// TraceContext identifies a span in the format of W3C Trace Context. The zero value stands for no span.
type TraceContext struct {
	// Parent and State are the values of the headers traceparent and tracestate.
	Parent, State string
}
