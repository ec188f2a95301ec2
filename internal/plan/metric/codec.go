package metric

import (
	"encoding/binary"
	"errors"
	"math"
)

// ErrEncoding is the error for bytes that are not in the expected format.
var ErrEncoding = errors.New("the encoded samples are incomplete or damaged")

// AppendText appends a length-prefixed string.
func AppendText[T ~string | ~[]byte](dst []byte, text T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}

// AppendInts appends numbers as varints.
func AppendInts(dst []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		dst = binary.AppendVarint(dst, n)
	}
	return dst
}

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
type Decoder struct {
	rest []byte
	err  error
}

// NewDecoder returns a decoder of data.
func NewDecoder(data []byte) *Decoder { return &Decoder{rest: data} }

// Fail stops decoding, and makes End return [ErrEncoding].
func (d *Decoder) Fail() {
	d.rest = nil
	d.err = ErrEncoding
}

// More reports whether bytes are left.
func (d *Decoder) More() bool { return len(d.rest) > 0 }

// End returns the first decoding error. Trailing bytes also count as an error.
func (d *Decoder) End() error {
	if d.More() {
		d.Fail()
	}
	return d.err
}

// Int reads one integer written by [AppendInts].
func (d *Decoder) Int() int64 {
	n, size := binary.Varint(d.rest)
	if size <= 0 {
		d.Fail()
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

// Count reads the length of a list. It fails if the length exceeds the remaining bytes, so corrupt data can't cause a
// huge allocation.
func (d *Decoder) Count() int {
	n := d.Int()
	if n < 0 || n > int64(len(d.rest)) {
		d.Fail()
		return 0
	}
	return int(n)
}

// Uint64 reads eight bytes in little-endian order.
func (d *Decoder) Uint64() uint64 {
	if len(d.rest) < 8 {
		d.Fail()
		return 0
	}
	n := binary.LittleEndian.Uint64(d.rest)
	d.rest = d.rest[8:]
	return n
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
	length, size := binary.Uvarint(d.rest)
	if size <= 0 || length > uint64(len(d.rest)-size) {
		d.Fail()
		return nil
	}
	text := d.rest[size : size+int(length)]
	d.rest = d.rest[size+int(length):]
	return text
}
