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
	_, changes, err := decode(value)
	return changes, err
}

// header holds the members that come before "changes". Only a snapshot has an offset and an epoch.
type header struct {
	V      int   `json:"v"`
	Offset int64 `json:"offset"`
	Epoch  int32 `json:"epoch"`
}

// decode reads an entry or a snapshot.
func decode(value []byte) (header, []Change, error) {
	var head header
	if changes, ok := decodeOwn(value, &head); ok && head.V == Version {
		return head, changes, nil
	}
	return decodeThoroughly(value)
}

func decodeThoroughly(value []byte) (header, []Change, error) {
	var entry struct {
		header
		Changes []json.RawMessage `json:"changes"`
	}
	switch err := json.Unmarshal(value, &entry); {
	case err != nil:
		return header{}, nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	case entry.V > Version:
		return header{}, nil, fmt.Errorf("%w: format version %d, this program supports up to %d", ErrVersion, entry.V, Version)
	case entry.V < 1:
		return header{}, nil, fmt.Errorf("%w: format version %d", ErrMalformed, entry.V)
	}
	changes := make([]Change, 0, len(entry.Changes))
	for i, raw := range entry.Changes {
		c, err := decodeChange(raw)
		if err != nil {
			return header{}, nil, fmt.Errorf("change %d of %d: %w", i+1, len(entry.Changes), err)
		}
		changes = append(changes, c)
	}
	return entry.header, changes, nil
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
	head, changes, err := decode(snapshot)
	if err != nil {
		return nil, fmt.Errorf("metadata snapshot: %w", err)
	}
	image, _, err := Empty().Apply(head.Offset, head.Epoch, changes)
	if err != nil {
		return nil, fmt.Errorf("metadata snapshot: %w", err)
	}
	return image, nil
}
