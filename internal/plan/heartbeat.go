package plan

import "slices"

// HeaderHeartbeat marks a record with a key that was written to every partition on purpose, so that it doesn't count as
// misplaced. The value is "true".
const HeaderHeartbeat = "leat.heartbeat"

// IsHeartbeat reports whether a record has [HeaderHeartbeat].
func IsHeartbeat(headers []Header) bool {
	return slices.ContainsFunc(headers, func(h Header) bool { return h.Key == HeaderHeartbeat })
}

// MarkHeartbeat returns the headers with [HeaderHeartbeat]. It does not change its argument.
func MarkHeartbeat(headers []Header) []Header {
	if IsHeartbeat(headers) {
		return headers
	}
	return append(slices.Clip(headers), Header{Key: HeaderHeartbeat, Value: []byte("true")})
}
