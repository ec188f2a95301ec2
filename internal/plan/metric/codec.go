package metric

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/leatlog/leat/internal/plan/varint"
)

// ErrEncoding is the error for bytes that are not in the expected format.
var ErrEncoding = errors.New("the encoded samples are incomplete or damaged")

// AppendText appends a length-prefixed string.
func AppendText[T ~string | ~[]byte](dst []byte, text T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}

// AppendInts appends numbers as varints.
func AppendInts(dst []byte, numbers ...int64) []byte { return varint.Append(dst, numbers...) }

// AppendFloat appends value, delta-encoded against base where possible. Most metric values are integers, and counters
// grow slowly. So if value and base are both integers, it writes twice their difference as a varint. Otherwise it
// writes the varint 1, followed by all 64 bits.
func AppendFloat(dst []byte, value, base float64) []byte {
	if isWhole(value) && isWhole(base) {
		return binary.AppendVarint(dst, 2*(int64(value)-int64(base)))
	}
	return binary.LittleEndian.AppendUint64(binary.AppendVarint(dst, 1), math.Float64bits(value))
}

// isWhole reports whether f survives a round trip through int64 unchanged.
func isWhole(f float64) bool {
	return math.Abs(f) < 1<<53 && math.Float64bits(float64(int64(f))) == math.Float64bits(f)
}

// Decoder reads what the Append functions have written. After the first error, all methods return zero values.
type Decoder struct{ varint.Reader }

// NewDecoder returns a decoder of data.
func NewDecoder(data []byte) *Decoder { return &Decoder{varint.Reader{Rest: data}} }

// End returns [ErrEncoding] if the decoding has failed, or if bytes are left.
func (d *Decoder) End() error {
	if d.Failed || d.More() {
		return ErrEncoding
	}
	return nil
}

// Uint64 reads eight bytes in little-endian order.
func (d *Decoder) Uint64() uint64 {
	if b := d.Take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

// Float reads a value written by [AppendFloat] with the same base.
func (d *Decoder) Float(base float64) float64 {
	if n := d.Int(); n != 1 {
		return float64(int64(base) + n/2)
	}
	return math.Float64frombits(d.Uint64())
}

// Text reads a string written by [AppendText]. The result aliases the decoder's input.
func (d *Decoder) Text() []byte {
	length, size := binary.Uvarint(d.Rest)
	if size <= 0 {
		d.Fail()
		return nil
	}
	d.Rest = d.Rest[size:]
	return d.Take(int64(length))
}
