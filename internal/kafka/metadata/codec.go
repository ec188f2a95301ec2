package metadata

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
)

// Version is the format version of entries and snapshots.
const Version = 1

// Errors returned by Decode, DecodeImage and Apply.
var (
	// ErrVersion means that a newer version of Leat wrote the value, or that it has an unknown type
	// of change or an unknown field.
	ErrVersion = errors.New("metadata written by a newer version")
	// ErrMalformed means that the value is corrupt: no version of Leat could have written it.
	ErrMalformed = errors.New("malformed metadata")
	// ErrInconsistent means that a change contradicts the image it is applied to.
	ErrInconsistent = errors.New("inconsistent metadata change")
)

// Encode encodes changes as the value of a metadata entry. The encoding is deterministic.
func Encode(changes []Change) []byte {
	b := make([]byte, 0, 64+160*len(changes))
	return appendChanges(fmt.Appendf(b, `{"v":%d`, Version), changes)
}

// appendChanges appends the member "changes" and closes the object.
func appendChanges(b []byte, changes []Change) []byte {
	b = append(b, `,"changes":[`...)
	for i, c := range changes {
		if i > 0 {
			b = append(b, ',')
		}
		body, err := json.Marshal(c)
		if err != nil {
			// Changes contain only strings, finite numbers and slices of these, which can always be
			// encoded.
			panic(fmt.Sprintf("metadata: encode a %s change: %v", c.kind(), err))
		}
		b = append(b, `{"type":"`...)
		b = append(b, c.kind()...)
		b = append(b, '"', ',')
		b = append(b, body[1:]...)
	}
	return append(b, ']', '}')
}

// Decode reads the value of a metadata entry. It fails with ErrVersion or ErrMalformed, and never
// skips unknown data.
func Decode(value []byte) ([]Change, error) {
	var head struct {
		V int `json:"v"`
	}
	if changes, ok := decodeOwn(value, &head); ok && head.V == Version {
		return changes, nil
	}
	return decodeThoroughly(value)
}

func decodeThoroughly(value []byte) ([]Change, error) {
	var entry struct {
		V       int               `json:"v"`
		Changes []json.RawMessage `json:"changes"`
	}
	if err := json.Unmarshal(value, &entry); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if err := checkVersion(entry.V); err != nil {
		return nil, err
	}
	return decodeChanges(entry.Changes)
}

func checkVersion(v int) error {
	switch {
	case v > Version:
		return fmt.Errorf("%w: format version %d, this program supports up to %d", ErrVersion, v, Version)
	case v < 1:
		return fmt.Errorf("%w: format version %d", ErrMalformed, v)
	}
	return nil
}

func decodeChanges(raw []json.RawMessage) ([]Change, error) {
	changes := make([]Change, 0, len(raw))
	for i, r := range raw {
		c, err := decodeChange(r)
		if err != nil {
			return nil, fmt.Errorf("change %d of %d: %w", i+1, len(raw), err)
		}
		changes = append(changes, c)
	}
	return changes, nil
}

func decodeChange(raw json.RawMessage) (Change, error) {
	var t typed
	if err := json.Unmarshal(raw, &t); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	c := newChange(t.Type)
	if c == nil {
		return nil, fmt.Errorf("%w: unknown change type %.40q", ErrVersion, t.Type)
	}
	// Ignoring an unknown field would silently lose state.
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	if err := d.Decode(c); err != nil {
		if bytes.HasPrefix([]byte(err.Error()), []byte("json: unknown field")) {
			return nil, fmt.Errorf("%w: %s change: %w", ErrVersion, t.Type, err)
		}
		return nil, fmt.Errorf("%w: %s change: %w", ErrMalformed, t.Type, err)
	}
	c.clearType()
	return c, nil
}

// Encode returns a snapshot of the image: the last entry's offset and epoch, followed by the changes that rebuild the
// image. The encoding is deterministic.
func (i *Image) Encode() []byte {
	changes := i.Changes()
	b := make([]byte, 0, 96+160*len(changes))
	return appendChanges(fmt.Appendf(b, `{"v":%d,"offset":%d,"epoch":%d`, Version, i.offset, i.epoch), changes)
}

// DecodeImage reads a snapshot written by [Image.Encode].
func DecodeImage(snapshot []byte) (*Image, error) {
	var head struct {
		V      int   `json:"v"`
		Offset int64 `json:"offset"`
		Epoch  int32 `json:"epoch"`
	}
	changes, ok := decodeOwn(snapshot, &head)
	if !ok || head.V != Version {
		if err := json.Unmarshal(snapshot, &head); err != nil {
			return nil, fmt.Errorf("metadata snapshot: %w: %w", ErrMalformed, err)
		}
		var err error
		if changes, err = decodeThoroughly(snapshot); err != nil {
			return nil, fmt.Errorf("metadata snapshot: %w", err)
		}
	}
	image, _, err := Empty().Apply(head.Offset, head.Epoch, changes)
	if err != nil {
		return nil, fmt.Errorf("metadata snapshot: %w", err)
	}
	return image, nil
}
