package statekey

import (
	"bytes"
	"encoding/json"
	"strconv"
)

// A store of events has the keys of a versioned store, with the version of the event in place of the time. So the events of a key
// lie side by side, in order. Its changelog is a topic that people read, so a record has the plain key, and the version is a field of
// the value:
//
//	store       | ann | 00 | 3 (8) |  ->  {"version":3, ...}
//	changelog   | ann |               ->  {"version":3, ...}

// EventVersion returns the version of an encoded event. ok is false if it has none that is at least 1.
func EventVersion(event []byte) (version int64, ok bool) {
	if rest, first := bytes.CutPrefix(event, []byte(`{"version":`)); first { // as Leat writes it, so that a restore need not parse the rest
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

// KeyOfEvent appends the key of the changelog record for a row to dst. ok is false if a restore would not put the event back at storeKey.
func KeyOfEvent(dst, storeKey, event []byte) (key []byte, ok bool) {
	key, stored, ok := SplitVersionKey(dst, storeKey)
	version, valid := EventVersion(event)
	return key, ok && valid && version == stored
}
