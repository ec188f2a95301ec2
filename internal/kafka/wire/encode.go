package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrEncode means that a handler returned an invalid response.
var ErrEncode = errors.New("response cannot be encoded")

// AppendResponse appends the frame of a response to dst: size, header, and the body if the response
// has one. If it has chunks instead, the caller sends them afterwards. Their length is included in
// the size. After an error, dst is returned unchanged.
func AppendResponse(dst []byte, request *Request, r *Response) ([]byte, error) {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	dst = binary.BigEndian.AppendUint32(dst, uint32(request.CorrelationID))
	if request.Key != APIVersionsKey && request.Body.IsFlexible() {
		dst = append(dst, 0) // no tags
	}
	size := 0
	if r.Body != nil {
		if r.Body.Key() != request.Key || r.Body.GetVersion() != request.Body.GetVersion() {
			return dst[:start], fmt.Errorf("%w: %s version %d answered with %s version %d", ErrEncode,
				Name(request.Key), request.Body.GetVersion(), Name(r.Body.Key()), r.Body.GetVersion())
		}
		if request.ThrottleMillis > 0 {
			raiseThrottle(r.Body, request.ThrottleMillis)
		}
		encoded := r.Body.AppendTo(dst)
		if encoded == nil {
			return dst[:start], fmt.Errorf("%w: %s %w", ErrEncode, Name(request.Key), errLongString)
		}
		dst = encoded
	}
	for i := range r.Chunks {
		size += r.Chunks[i].Len()
	}
	size += len(dst) - start - 4
	if size > math.MaxInt32 {
		return dst[:start], fmt.Errorf("%w: %s version %d has %d bytes", ErrEncode, Name(request.Key), request.Body.GetVersion(), size)
	}
	binary.BigEndian.PutUint32(dst[start:], uint32(size))
	return dst, nil
}

// raiseThrottle makes the throttle time of a response at least millis, if its API has one.
func raiseThrottle(response kmsg.Response, millis int32) {
	if r, ok := response.(interface {
		kmsg.ThrottleResponse
		kmsg.SetThrottleResponse
	}); ok {
		own, _ := r.Throttle()
		r.SetThrottle(max(own, millis))
	}
}

// Empty reports whether there is nothing to send.
func (r *Response) Empty() bool { return r.Body == nil && len(r.Chunks) == 0 }
