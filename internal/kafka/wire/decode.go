package wire

import (
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// HeaderPrefix is the number of bytes that [PeekKey] needs: key, version and correlation id. No
// request is shorter.
const HeaderPrefix = 8

// PeekKey returns the API key of a frame that begins with prefix.
func PeekKey(prefix []byte) int16 { return int16(binary.BigEndian.Uint16(prefix)) }

// Decode decodes a frame without its size field. It fails with ErrMalformed, ErrUnknownAPI or
// ErrUnsupportedVersion. It accepts ApiVersions requests of any version, see [Request.Unsupported].
// The caller sets Conn. The byte slices of Body alias the frame. Like Kafka, Decode ignores bytes
// after the body.
func (t *Table) Decode(frame []byte) (*Request, error) {
	r, err := t.Check(frame)
	if err != nil {
		return nil, err
	}
	if err := r.DecodeBody(); err != nil {
		return nil, err
	}
	return r, nil
}

// Check is the first half of [Table.Decode]: it checks the frame and leaves Body empty. A decoded body can be many times
// larger than its frame, so a server waits for [Request.Decoded] bytes of memory before it calls [Request.DecodeBody].
func (t *Table) Check(frame []byte) (*Request, error) {
	if len(frame) < HeaderPrefix {
		return nil, fmt.Errorf("%w of %d bytes: %w", ErrMalformed, len(frame), errShort)
	}
	r := &Request{Size: len(frame)}
	r.Key = int16(binary.BigEndian.Uint16(frame))
	r.Version = int16(binary.BigEndian.Uint16(frame[2:]))
	r.CorrelationID = int32(binary.BigEndian.Uint32(frame[4:]))
	api, ok := t.Lookup(r.Key)
	if !ok {
		return nil, fmt.Errorf("%w: key %d (%s), version %d", ErrUnknownAPI, r.Key, Name(r.Key), r.Version)
	}
	r.Body = kmsg.RequestForKey(r.Key)
	if r.Version < api.Min || r.Version > api.Max {
		if r.Key != APIVersionsKey {
			return nil, fmt.Errorf("%w: %s version %d, versions %d to %d are served", ErrUnsupportedVersion, Name(r.Key), r.Version, api.Min, api.Max)
		}
		r.Unsupported = true
		r.Body.SetVersion(0)
		return r, nil
	}
	r.Body.SetVersion(r.Version)
	if err := t.checkRest(r, frame[HeaderPrefix:]); err != nil {
		return nil, r.malformed(err)
	}
	return r, nil
}

// DecodeBody fills Body after [Table.Check].
func (r *Request) DecodeBody() error {
	if r.Unsupported {
		return nil
	}
	body := r.encoded
	r.encoded = nil
	if err := r.Body.ReadFrom(body); err != nil {
		return r.malformed(err)
	}
	return nil
}

func (r *Request) malformed(err error) error {
	return fmt.Errorf("%w: %s version %d of %d bytes from client %.50q %w", ErrMalformed, Name(r.Key), r.Version, r.Size, r.ClientID, err)
}

// clientIDField is the last field of the header. Its length is never compact.
var clientIDField = field{kind: stringKind}

// checkRest decodes the client ID, then checks the header's tagged fields and the body.
func (t *Table) checkRest(r *Request, rest []byte) error {
	g := guard{rest: rest, version: r.Version}
	r.ClientID = string(g.take(g.length(&clientIDField, false)))
	g.flexible = r.Body.IsFlexible()
	if g.flexible {
		g.tags(nil)
	}
	r.encoded = g.rest
	g.structure(t.roots[r.Key])
	r.Decoded = g.memory
	return g.err
}
