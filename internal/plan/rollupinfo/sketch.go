package rollupinfo

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"math"
	"slices"
)

// Sketch estimates the number of distinct values from their smallest hashes (Bar-Yossef et al., 2002). It is exact up
// to 127 values, and has a standard error of 9% above that.
type Sketch []uint32

const keptHashes = 128

// Add adds the hash of a value.
func (s *Sketch) Add(hash uint32) {
	if len(*s) >= keptHashes && hash >= (*s)[keptHashes-1] {
		return
	}
	if i, found := slices.BinarySearch(*s, hash); !found {
		*s = slices.Insert((*s)[:min(len(*s), keptHashes-1)], i, hash)
	}
}

// With returns the union of s and other as a new sketch.
func (s Sketch) With(other Sketch) Sketch {
	both := slices.Clone(s)
	for _, hash := range other {
		both.Add(hash)
	}
	return both
}

// Count returns the estimated number of values.
func (s Sketch) Count() int64 {
	if len(s) < keptHashes {
		return int64(len(s))
	}
	return (keptHashes - 1) * math.MaxUint32 / max(1, int64(s[keptHashes-1]))
}

// IsExact reports whether Count is exact rather than estimated.
func (s Sketch) IsExact() bool { return len(s) < keptHashes }

// MarshalText returns base64, which is half as long as a list of numbers.
func (s Sketch) MarshalText() ([]byte, error) {
	b, err := binary.Append(nil, binary.LittleEndian, []uint32(s))
	return base64.StdEncoding.AppendEncode(nil, b), err
}

// UnmarshalText reads the result of MarshalText.
func (s *Sketch) UnmarshalText(text []byte) error {
	b, err := base64.StdEncoding.AppendDecode(nil, text)
	if err != nil || len(b)%4 != 0 || len(b) > 4*keptHashes {
		return errors.New("invalid sketch")
	}
	*s = nil
	for hash := range slices.Chunk(b, 4) {
		s.Add(binary.LittleEndian.Uint32(hash))
	}
	return nil
}
