// Package varint reads and writes the formats that consist of signed varints and length-prefixed fields.
package varint

import "encoding/binary"

// nullLength is the length that stands for a nil field.
const nullLength = -1

// Append appends numbers.
func Append(dst []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		dst = binary.AppendVarint(dst, n)
	}
	return dst
}

// Bool returns the number that stands for a flag: 1 if it is set, and otherwise 0.
func Bool(set bool) int64 {
	if set {
		return 1
	}
	return 0
}

// AppendList appends numbers after their count.
func AppendList(dst []byte, numbers []int64) []byte {
	return Append(Append(dst, int64(len(numbers))), numbers...)
}

// AppendField appends a field after its length. A nil field stays distinct from an empty one.
func AppendField(dst, field []byte) []byte {
	if field == nil {
		return binary.AppendVarint(dst, nullLength)
	}
	return append(binary.AppendVarint(dst, int64(len(field))), field...)
}

// Reader reads consecutive values. After the first failure, it returns zero values, so check Failed after the last one.
// The slices that it returns share memory with the input.
type Reader struct {
	// Rest is the input that hasn't been read yet.
	Rest   []byte
	Failed bool
}

// Fail stops the reading.
func (r *Reader) Fail() { *r = Reader{Failed: true} }

// More reports whether bytes are left.
func (r *Reader) More() bool { return len(r.Rest) > 0 }

// Int reads a varint.
func (r *Reader) Int() int64 {
	n, size := binary.Varint(r.Rest)
	if size <= 0 {
		r.Fail()
		return 0
	}
	r.Rest = r.Rest[size:]
	return n
}

// Count reads the length of a list. It fails if the length exceeds the remaining bytes, so corrupt data can't cause a
// huge allocation.
func (r *Reader) Count() int {
	n := r.Int()
	if n < 0 || n > int64(len(r.Rest)) {
		r.Fail()
		return 0
	}
	return int(n)
}

// List reads what [AppendList] has written.
func (r *Reader) List() (numbers []int64) {
	for range r.Count() {
		numbers = append(numbers, r.Int())
	}
	return numbers
}

// Take reads n bytes.
func (r *Reader) Take(n int64) []byte {
	if n < 0 || n > int64(len(r.Rest)) {
		r.Fail()
		return nil
	}
	taken := r.Rest[:n:n]
	r.Rest = r.Rest[n:]
	return taken
}

// Field reads what [AppendField] has written.
func (r *Reader) Field() []byte {
	if n := r.Int(); n != nullLength {
		return r.Take(n)
	}
	return nil
}

// TextInto reads a field into a string. It allocates only if the string has to change, which is rare for a name that
// consecutive records share.
func (r *Reader) TextInto(to *string) {
	if text := r.Field(); string(text) != *to {
		*to = string(text)
	}
}
