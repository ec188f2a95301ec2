package plan

import "strings"

// A trace travels with its record in the W3C Trace Context headers, as with other Kafka clients. Headers pass through
// operators, repartition topics and stores of waiting records, so even an app without a tracer propagates traces. An
// app with a tracer replaces the headers to point at its own spans.
const (
	HeaderTraceParent = "traceparent"
	HeaderTraceState  = "tracestate"
)

// maxTraceState is the longest tracestate header that is propagated. The W3C standard recommends at least this length.
const maxTraceState = 512

// TraceContext identifies a span in W3C Trace Context format. The zero value means no span. Users see it as
// report.TraceContext.
type TraceContext struct {
	// Parent and State are the values of the traceparent and tracestate headers.
	Parent, State string
}

// TraceCarrier is a value that embeds its own trace context. An entity's event does so, because store rows have no
// headers.
type TraceCarrier interface {
	Trace() TraceContext
}

// IsSampled reports whether a traceparent header value has the sampled flag set.
func IsSampled(parent string) bool {
	return len(parent) > lastFlagDigit && isOdd(parent[lastFlagDigit])
}

// The value of traceparent is VERSION-TRACE-SPAN-FLAGS in hexadecimal digits. The lowest flag is set if the trace is
// sampled.
const lastFlagDigit = 54

func isOdd(digit byte) bool { return strings.IndexByte("13579bdf", digit) >= 0 }

// TraceOf returns the trace context in headers, or the zero value.
func TraceOf(headers []Header) (t TraceContext) {
	for _, h := range headers {
		switch {
		case h.Key == HeaderTraceParent:
			t.Parent = string(h.Value)
		case h.Key == HeaderTraceState && len(h.Value) <= maxTraceState:
			t.State = string(h.Value)
		}
	}
	return t
}

// SampledTraceOf returns the trace context in headers if the trace is sampled. It allocates nothing for other records.
func SampledTraceOf(headers []Header) (t TraceContext, sampled bool) {
	for i := len(headers) - 1; i >= 0; i-- {
		if h := &headers[i]; h.Key == HeaderTraceParent {
			if len(h.Value) <= lastFlagDigit || !isOdd(h.Value[lastFlagDigit]) {
				break
			}
			return TraceOf(headers), true
		}
	}
	return t, false
}

// WithTrace returns a copy of headers with their trace context replaced by t.
func WithTrace(headers []Header, t TraceContext) []Header {
	result := make([]Header, 0, len(headers)+2)
	own, redrives := CutRedrives(headers) // the redrive count must remain the last header
	for _, h := range own {
		if h.Key != HeaderTraceParent && h.Key != HeaderTraceState {
			result = append(result, h)
		}
	}
	result = append(result, Header{Key: HeaderTraceParent, Value: []byte(t.Parent)})
	if t.State != "" {
		result = append(result, Header{Key: HeaderTraceState, Value: []byte(t.State)})
	}
	return WithRedrives(result, redrives)
}

// WithDefaultTrace adds the trace context t to a copy of headers. If they already have one, it returns them unchanged.
func WithDefaultTrace(headers []Header, t TraceContext) []Header {
	if _, found := FindHeader(headers, HeaderTraceParent); found {
		return headers
	}
	return WithTrace(headers, t)
}
