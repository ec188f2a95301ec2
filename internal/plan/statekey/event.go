package statekey

import (
	"bytes"
	"encoding/json"
	"strconv"
)

// An event store uses the key layout of a versioned store, with the event's version in place of the time. A key's
// events are therefore adjacent and in order. Users read the changelog directly, so its records have the plain key,
// and the version is a field in the value:
//
//	store       | ann | 00 | 3 (8) |  ->  {"version":3, ...}
//	changelog   | ann |               ->  {"version":3, ...}

// EventVersion returns an encoded event's version. ok is false if the version is missing or less than 1.
func EventVersion(event []byte) (version int64, ok bool) {
	if rest, first := bytes.CutPrefix(event, []byte(`{"version":`)); first { // fast path: Leat writes the version first
		digits, _, _ := bytes.Cut(rest, []byte(","))
		if version, err := strconv.ParseInt(string(digits), 10, 64); err == nil {
			return version, version > 0
		}
	}
	var head struct {
		Version int64 `json:"version"`
	}
	err := json.Unmarshal(event, &head)
	return head.Version, err == nil && head.Version > 0
}

// KeyOfEvent appends an event's changelog key to dst. ok is false unless the event's version matches storeKey, since
// a restore would then put the event in the wrong place.
func KeyOfEvent(dst, storeKey, event []byte) (key []byte, ok bool) {
	key, stored, ok := SplitVersionKey(dst, storeKey)
	version, valid := EventVersion(event)
	return key, ok && valid && version == stored
}
