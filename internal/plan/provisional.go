package plan

import "slices"

// HeaderProvisional marks the result of a window that was still open at the end of the input. The final result follows
// in a later run. The value is "true".
const HeaderProvisional = "leat.provisional"

// IsProvisional reports whether a record has [HeaderProvisional].
func IsProvisional(headers []Header) bool {
	return slices.ContainsFunc(headers, func(h Header) bool { return h.Key == HeaderProvisional })
}

// MarkProvisional returns the headers with [HeaderProvisional]. It does not change its argument.
func MarkProvisional(headers []Header) []Header {
	if IsProvisional(headers) {
		return headers
	}
	return slices.Concat([]Header{{Key: HeaderProvisional, Value: []byte("true")}}, headers)
}

// ProvisionalContext marks the [Context] of a processor that computes provisional results at the end of the input. The
// processor receives the provisional results of upstream tasks, followed by a call to EmitOpen. The task then discards
// the processor's store writes.
type ProvisionalContext interface {
	Context
	Provisional()
}
