package parquet

import (
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/parquet-go/parquet-go"

	"github.com/leatlog/leat/internal/jsonfield"
	"github.com/leatlog/leat/internal/reflection"
)

// This file maps Go types to columns. parquet-go has its own mapping, but that one silently leaves out types such as
// big.Int, and stores times in nanoseconds, which overflow for the zero time and which Spark can't read.

// column is the Parquet form of a Go type: a leaf column, or a group of columns.
type column struct {
	node parquet.Node
	// add appends at least one Parquet value for each of the node's leaves. If v is the zero Value, they are all null.
	add func(row parquet.Row, v reflect.Value, at levels) (parquet.Row, error)
}

// levels locates a value in a nested row, as the paper "Dremel: Interactive Analysis of Web-Scale Datasets" defines it.
type levels struct {
	// repetition is the depth of the list in which this value begins a further element, or 0 if it begins a row.
	repetition int
	// definition counts the enclosing optional and repeated nodes that are present.
	definition int
}

// place describes where a type occurs in the row.
type place struct {
	// path names the column, as in "value.items.price".
	path string
	// lists counts the enclosing lists and maps.
	lists int
	outer []reflect.Type
}

func (p place) refuse(t reflect.Type, why string) error {
	return fmt.Errorf("column %s has the type %v, which Parquet can't hold: %s", p.path, t, why)
}

// builder numbers the leaf columns, so it must visit them in the schema's order.
type builder struct{ leaves int }

// optional returns a column that can be null. All columns but a map's keys are optional, since that costs next to nothing.
func (b *builder) optional(t reflect.Type, p place) (column, error) {
	inner, err := b.required(reflection.WithoutPointers(t), p)
	if err != nil {
		return column{}, err
	}
	add := func(row parquet.Row, v reflect.Value, at levels) (parquet.Row, error) {
		for v.Kind() == reflect.Pointer {
			v = v.Elem()
		}
		if !v.IsValid() || (reflection.HoldsNull(v.Kind()) && v.IsNil()) {
			return inner.add(row, reflect.Value{}, at)
		}
		at.definition++
		return inner.add(row, v, at)
	}
	return column{parquet.Optional(inner.node), add}, nil
}

func (b *builder) required(t reflect.Type, p place) (column, error) {
	if node, convert := scalar(t); node != nil {
		return b.leaf(node, convert, p), nil
	}
	if slices.Contains(p.outer, t) {
		return column{}, p.refuse(t, "it contains itself, so flatten it, or give it a MarshalJSON method")
	}
	p.outer = append(slices.Clip(p.outer), t)
	switch t.Kind() {
	case reflect.Struct:
		return b.group(t, p)
	case reflect.Slice, reflect.Array:
		return b.list(t, p)
	case reflect.Map:
		return b.mapOf(t, p)
	}
	return column{}, p.refuse(t, "use a concrete type or json.RawMessage, or leave the field out with `json:\"-\"`")
}

func (b *builder) leaf(node parquet.Node, convert converter, p place) column {
	index := b.leaves
	b.leaves++
	return column{node, func(row parquet.Row, v reflect.Value, at levels) (_ parquet.Row, err error) {
		value := parquet.NullValue()
		if v.IsValid() {
			value, err = convert(v)
			if err != nil {
				return nil, fmt.Errorf("column %s: %w", p.path, err)
			}
		}
		return append(row, value.Level(at.repetition, at.definition, index)), nil
	}}
}

func (b *builder) group(t reflect.Type, p place) (column, error) {
	fields := jsonfield.Visible(t)
	if len(fields) == 0 {
		return column{}, p.refuse(t, "export a field, or give the type a MarshalText method")
	}
	node := orderedGroup{Group: parquet.Group{}}
	columns := make([]column, len(fields))
	for i, f := range fields {
		if slices.ContainsFunc(fields[:i], func(other jsonfield.Field) bool { return strings.EqualFold(other.Name, f.Name) }) {
			return column{}, p.refuse(t, fmt.Sprintf("readers ignore the case of names, so rename the field %s", f.Go.Name))
		}
		inner := p
		inner.path = strings.TrimPrefix(p.path+"."+f.Name, ".")
		c, err := b.optional(f.Go.Type, inner)
		if err != nil {
			return column{}, err
		}
		columns[i] = c
		node.Group[f.Name] = c.node
		node.fields = append(node.fields, parquet.Group{f.Name: c.node}.Fields()...)
	}
	return column{node, func(row parquet.Row, v reflect.Value, at levels) (_ parquet.Row, err error) {
		for i, c := range columns {
			var field reflect.Value
			if v.IsValid() {
				field, _ = v.FieldByIndexErr(fields[i].Index) // the fields of a nil embedded pointer are null
			}
			row, err = c.add(row, field, at)
			if err != nil {
				return nil, err
			}
		}
		return row, nil
	}}, nil
}

// orderedGroup keeps its fields in the order of the struct, whereas a parquet.Group sorts them by name.
type orderedGroup struct {
	parquet.Group
	fields []parquet.Field
}

func (g orderedGroup) Fields() []parquet.Field { return g.fields }

func (b *builder) list(t reflect.Type, p place) (column, error) {
	p.lists++
	element, err := b.optional(t.Elem(), p)
	if err != nil {
		return column{}, err
	}
	return column{parquet.List(element.node), func(row parquet.Row, v reflect.Value, at levels) (_ parquet.Row, err error) {
		if !v.IsValid() || v.Len() == 0 {
			return element.add(row, reflect.Value{}, at)
		}
		at.definition++
		for i := range v.Len() {
			row, err = element.add(row, v.Index(i), at)
			if err != nil {
				return nil, err
			}
			at.repetition = p.lists
		}
		return row, nil
	}}, nil
}

func (b *builder) mapOf(t reflect.Type, p place) (column, error) {
	if zero := reflect.Zero(t.Key()); zero.Kind() != reflect.String && !zero.CanInt() && !zero.CanUint() {
		return column{}, p.refuse(t, "use strings or integers as keys, or a slice of structs")
	}
	p.lists++
	key, keyErr := b.required(t.Key(), p)
	value, valueErr := b.optional(t.Elem(), p)
	if err := errors.Join(keyErr, valueErr); err != nil {
		return column{}, err
	}
	addEntry := func(row parquet.Row, k, v reflect.Value, at levels) (parquet.Row, error) {
		row, err := key.add(row, k, at)
		if err != nil {
			return nil, err
		}
		return value.add(row, v, at)
	}
	return column{parquet.Map(key.node, value.node), func(row parquet.Row, m reflect.Value, at levels) (_ parquet.Row, err error) {
		if !m.IsValid() || m.Len() == 0 {
			return addEntry(row, reflect.Value{}, reflect.Value{}, at)
		}
		at.definition++
		for k, v := range m.Seq2() {
			row, err = addEntry(row, k, v, at)
			if err != nil {
				return nil, err
			}
			at.repetition = p.lists
		}
		return row, nil
	}}, nil
}

// converter returns the Parquet value for a Go value that isn't null.
type converter func(reflect.Value) (parquet.Value, error)

// scalar returns the leaf node for a Go type, or nil if the type needs a group or has no Parquet form.
func scalar(t reflect.Type) (parquet.Node, converter) {
	switch {
	case t == reflect.TypeFor[time.Time]():
		return parquet.Timestamp(parquet.Microsecond), timestamp
	case reflection.Implements[encoding.TextMarshaler](t):
		return parquet.String(), marshaled(encoding.TextMarshaler.MarshalText)
	case reflection.Implements[json.Marshaler](t):
		return parquet.JSON(), marshaled(func(m json.Marshaler) ([]byte, error) { return json.Marshal(m) }) // also validates the result
	}
	switch t.Kind() {
	case reflect.Bool:
		return parquet.Leaf(parquet.BooleanType), direct(reflect.Value.Bool, parquet.BooleanValue)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return parquet.Int(64), direct(reflect.Value.Int, parquet.Int64Value)
	case reflect.Uint8, reflect.Uint16, reflect.Uint32:
		return parquet.Int(64), direct(unsignedBits, parquet.Int64Value)
	case reflect.Uint, reflect.Uint64:
		return parquet.Uint(64), direct(unsignedBits, parquet.Int64Value)
	case reflect.Float32:
		return parquet.Leaf(parquet.FloatType), direct(func(v reflect.Value) float32 { return float32(v.Float()) }, parquet.FloatValue)
	case reflect.Float64:
		return parquet.Leaf(parquet.DoubleType), direct(reflect.Value.Float, parquet.DoubleValue)
	case reflect.String:
		return parquet.String(), func(v reflect.Value) (parquet.Value, error) { return text([]byte(v.String())) }
	case reflect.Slice, reflect.Array:
		if t.Elem() == reflect.TypeFor[byte]() {
			return parquet.Leaf(parquet.ByteArrayType), direct(bytesOf, parquet.ByteArrayValue)
		}
	}
	return nil, nil
}

// direct returns a converter that can't fail.
func direct[T any](get func(reflect.Value) T, wrap func(T) parquet.Value) converter {
	return func(v reflect.Value) (parquet.Value, error) { return wrap(get(v)), nil }
}

func unsignedBits(v reflect.Value) int64 { return int64(v.Uint()) }

func bytesOf(v reflect.Value) []byte { return reflection.Addressable(v).Bytes() }

// marshaled returns a converter for the types that implement the interface M.
func marshaled[M any](marshal func(M) ([]byte, error)) converter {
	return func(v reflect.Value) (parquet.Value, error) {
		data, err := marshal(reflection.Addressable(v).Addr().Interface().(M))
		if err != nil {
			return parquet.Value{}, err
		}
		return text(data)
	}
}

func text(data []byte) (parquet.Value, error) {
	if !utf8.Valid(data) {
		return parquet.Value{}, errors.New("the text isn't valid UTF-8: use []byte for binary data")
	}
	return parquet.ByteArrayValue(data), nil
}

func timestamp(v reflect.Value) (parquet.Value, error) {
	t := v.Interface().(time.Time)
	if time.UnixMicro(t.UnixMicro()).Unix() != t.Unix() {
		return parquet.Value{}, fmt.Errorf("the year %d is out of range", t.Year())
	}
	return parquet.Int64Value(t.UnixMicro()), nil
}
