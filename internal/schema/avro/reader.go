package avro

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"sync"
)

// Nulls and records take up no bytes. A schema of 60 nested records, each with two fields of the previous record
// type, describes 2^60 values with an empty encoding. A reader therefore has a work budget proportional to the size
// of its input. Each field costs 1.
const (
	baseBudget, budgetPerByte = 1 << 16, 64
	itemCost                  = 32
	// maxDepth limits how deep records, arrays and maps are nested.
	maxDepth = 1000
)

// A record that takes one byte can become a Go map of 400 bytes, and records can be nested. So a reader has a second
// budget, for the bytes that it allocates. Strings don't count, because they are no larger than their data.
const baseMemory, memoryPerByte = 24 << 20, 128

var (
	errMemory = fmt.Errorf("the value would take more than %d MiB plus %d times its encoded size in memory: "+
		"read it into structs that have only the fields you need", baseMemory>>20, memoryPerByte)
	errShort   = errors.New("the data ends too early")
	errBudget  = errors.New("the data stands for far more values than it has bytes")
	errTooDeep = fmt.Errorf("values are nested more than %d deep", maxDepth)
)

// reader reads Avro's binary encoding. After an error, its methods return zero values.
type reader struct {
	data          []byte
	budget, depth int
	memory        int64
	err           error
}

var readers = sync.Pool{New: func() any { return new(reader) }}

func newReader(data []byte) *reader {
	r := readers.Get().(*reader)
	*r = reader{data: data, budget: baseBudget + budgetPerByte*len(data), memory: baseMemory + memoryPerByte*int64(len(data))}
	return r
}

// close releases the reader and returns its first error. Unread trailing data is also an error.
func (r *reader) close() error {
	if len(r.data) > 0 {
		r.fail(fmt.Errorf("%d bytes follow the value", len(r.data)))
	}
	err := r.err
	*r = reader{}
	readers.Put(r)
	return err
}

// fail records err unless the reader has already failed. err may be nil.
func (r *reader) fail(err error) {
	if r.err == nil {
		r.err = err
	}
}

// spend charges the work budget and reports whether reading can continue.
func (r *reader) spend(cost int) bool {
	r.budget -= cost
	if r.budget < 0 {
		r.fail(errBudget)
	} else if r.depth > maxDepth {
		r.fail(errTooDeep)
	}
	return r.err == nil
}

// allocate charges the memory budget. Once the budget is used up, the reader stops at the next field or item.
func (r *reader) allocate(size uintptr) {
	r.memory -= int64(size)
	if r.memory < 0 {
		r.fail(errMemory)
	}
}

// newValue returns a pointer to a new zero value.
func (r *reader) newValue(t reflect.Type) reflect.Value {
	r.allocate(t.Size())
	return reflect.New(t)
}

// makeMap returns an empty map. [readEntry] charges for its entries.
func (r *reader) makeMap(t reflect.Type) reflect.Value {
	const headerSize = 48
	r.allocate(headerSize)
	return reflect.MakeMap(t)
}

func (r *reader) take(n int64) []byte {
	if n < 0 || n > int64(len(r.data)) {
		r.fail(errShort)
	}
	if r.err != nil {
		return nil
	}
	taken := r.data[:n]
	r.data = r.data[n:]
	return taken
}

func (r *reader) long() int64 {
	n, size := binary.Varint(r.data)
	if size <= 0 {
		r.fail(errShort)
		return 0
	}
	r.data = r.data[size:]
	return n
}

func (r *reader) integer(t *Type) int64 {
	n := r.long()
	if t.Kind == Int && int64(int32(n)) != n {
		r.fail(errField("is an int with the value %d, which is too large", n))
		return 0
	}
	return n
}

func (r *reader) boolean() bool {
	b := r.take(1)
	if len(b) == 1 && b[0] > 1 {
		r.fail(errField("is a boolean with the value %d", b[0]))
	}
	return r.err == nil && b[0] == 1
}

func (r *reader) float(t *Type) float64 {
	b := r.take(int64(t.bits() / 8))
	switch {
	case r.err != nil:
		return 0
	case t.Kind == Float:
		return float64(math.Float32frombits(binary.LittleEndian.Uint32(b)))
	}
	return math.Float64frombits(binary.LittleEndian.Uint64(b))
}

// bytes reads bytes, a string or a fixed type. The result shares memory with the data.
func (r *reader) bytes(t *Type) []byte {
	if t.Kind == Fixed {
		return r.take(int64(t.size))
	}
	return r.take(r.long())
}

// index reads an enum or union index, which must be less than n. It returns -1 after an error.
func (r *reader) index(n int) int {
	i := r.long()
	if i < 0 || i >= int64(n) {
		r.fail(errField("selects number %d of %d symbols or branches", i, n))
	}
	if r.err != nil {
		return -1
	}
	return int(i)
}

// items calls read for each item of an array or a map.
func (r *reader) items(read func()) {
	r.depth++
	for count := r.long(); count != 0 && r.err == nil; count = r.long() {
		if count < 0 { // the size of the block follows
			count = -max(count, -math.MaxInt64)
			r.long()
		}
		for ; count > 0 && r.spend(itemCost); count-- {
			read()
		}
	}
	r.depth--
	if r.err != nil {
		r.err = within("*", r.err)
	}
}

// fields calls read with the index of each field of a record.
func (r *reader) fields(t *Type, read func(i int)) {
	r.depth++
	for i := 0; i < len(t.Fields) && r.spend(1); i++ {
		read(i)
		if r.err != nil {
			r.err = within(t.Fields[i].Name, r.err)
		}
	}
	r.depth--
}

var stringType = &Type{Kind: String}

// skip discards the next value.
func (r *reader) skip(t *Type) {
	switch t.Kind {
	case Boolean:
		r.take(1)
	case Int, Long, Enum:
		r.long()
	case Float, Double:
		r.float(t)
	case Bytes, String, Fixed:
		r.bytes(t)
	case Record:
		r.fields(t, func(i int) { r.skip(t.Fields[i].Type) })
	case Array, Map:
		r.items(func() {
			if t.Kind == Map {
				r.bytes(stringType)
			}
			r.skip(t.items)
		})
	case Union:
		if i := r.index(len(t.Branches)); i >= 0 {
			r.skip(t.Branches[i])
		}
	}
}

// raw consumes the next value and returns its encoded bytes.
func (r *reader) raw(t *Type) []byte {
	before := r.data
	r.skip(t)
	return before[:len(before)-len(r.data)]
}

// Part returns the type and encoded value of the named record field, which must exist. If the field is a union, Part
// returns the selected branch.
func (t *Type) Part(data []byte, name string) (part *Type, value []byte, err error) {
	r := newReader(data)
	r.fields(t, func(i int) {
		if t.Fields[i].Name != name {
			r.skip(t.Fields[i].Type)
			return
		}
		part = t.Fields[i].Type
		if part.Kind == Union {
			if branch := r.index(len(part.Branches)); branch >= 0 {
				part = part.Branches[branch]
			}
		}
		value = r.raw(part)
	})
	return part, value, r.close()
}

// hasText reports whether the type's values have a text form, as strings, enums and logical types do.
func (t *Type) hasText() bool { return t.Kind == String || t.Kind == Enum || t.meaning != plain }

// text reads a number, string, enum or logical type and formats it as text. If a time can't be formatted, text
// returns the raw number with usual set to false.
func (r *reader) text(t *Type) (text string, usual bool) {
	switch {
	case t.Kind == String:
		return string(r.bytes(t)), true
	case t.meaning == decimal:
		return r.decimal(t), true
	case t.Kind == Enum:
		if i := r.index(len(t.symbols)); i >= 0 {
			return t.symbols[i], true
		}
	case t.isFloat():
		return strconv.FormatFloat(r.float(t), 'g', -1, t.bits()), true
	case t.isInteger():
		n := r.integer(t)
		if t.meaning != plain {
			if text, usual := t.timeText(n); usual {
				return text, true
			}
		}
		return strconv.FormatInt(n, 10), t.meaning == plain
	default:
		b := r.bytes(t)
		if r.err == nil && t.meaning == uuid {
			return uuidText(b), true
		} else if r.err == nil {
			millis := binary.LittleEndian.Uint32(b[8:])
			return fmt.Sprintf(periodFormat, binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint32(b[4:]), millis/1000, millis%1000), true
		}
	}
	return "", true
}

func uuidText(b []byte) string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// periodFormat formats an Avro duration in ISO 8601, as in "P1M2DT3.000S".
const periodFormat = "P%dM%dDT%d.%03dS"

func (t *Type) bits() int {
	if t.Kind == Float {
		return 32
	}
	return 64
}
