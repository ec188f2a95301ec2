package stores

import (
	"encoding/binary"

	"github.com/leatlog/leat/topology/internal/run"
)

// AppendSized appends an encoded value, prefixed with its 4-byte big-endian length.
func AppendSized[T any](dst []byte, s run.Serde[T], v T) ([]byte, error) {
	start := len(dst) + 4
	dst, err := s.Append(append(dst, 0, 0, 0, 0), v)
	if err != nil {
		return nil, err
	}
	binary.BigEndian.PutUint32(dst[start-4:], uint32(len(dst)-start))
	return dst, nil
}

// CutSized splits a length-prefixed value off the front of src. ok is false if src is too short.
func CutSized(src []byte) (sized, rest []byte, ok bool) {
	if len(src) < 4 || uint64(binary.BigEndian.Uint32(src)) > uint64(len(src)-4) {
		return nil, nil, false
	}
	end := 4 + binary.BigEndian.Uint32(src)
	return src[4:end:end], src[end:], true
}
