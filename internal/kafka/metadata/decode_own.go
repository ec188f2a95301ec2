package metadata

import (
	"bytes"
	"encoding/json"
)

// decodeOwn is a single-pass fast path for values in exactly the form that Encode produces. It decodes the members
// before "changes" into head. For any other input it returns false, and the caller falls back to the slow path, which
// also reports errors.
func decodeOwn(value []byte, head *header) ([]Change, bool) {
	start, list, ok := bytes.Cut(value, []byte(`,"changes":`))
	if !ok || json.Unmarshal(append(start[:len(start):len(start)], '}'), head) != nil {
		return nil, false
	}
	list, ok = bytes.CutSuffix(list, []byte{'}'})
	if !ok || !bytes.HasPrefix(list, []byte{'['}) {
		return nil, false
	}
	d := json.NewDecoder(bytes.NewReader(list))
	d.DisallowUnknownFields()
	if _, err := d.Token(); err != nil {
		return nil, false
	}
	changes := []Change{}
	for d.More() {
		rest := bytes.TrimPrefix(list[d.InputOffset():], []byte{','})
		rest, ok := bytes.CutPrefix(rest, []byte(`{"type":"`))
		kind, _, _ := bytes.Cut(rest, []byte{'"'})
		c := newChange(string(kind))
		if !ok || c == nil || d.Decode(c) != nil || c.clearType() != c.kind() {
			return nil, false
		}
		changes = append(changes, c)
	}
	_, err := d.Token()
	return changes, err == nil && d.InputOffset() == int64(len(list))
}
