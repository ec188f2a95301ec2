package parquet

import (
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/parquet-go/jsonlite"
	"github.com/parquet-go/parquet-go"

	"github.com/leatlog/leat/internal/jsonfield"
	"github.com/leatlog/leat/internal/reflection"
	"github.com/leatlog/leat/topology/serde"
)

// This file maps Go types to columns. parquet-go has its own mapping, but that one silently leaves out types such as
// big.Int, and stores times in nanoseconds, which overflow for the zero time and which Spark can't read.

// [parse] recognizes these column types by their identity.
var (
	intType         = parquet.Int(64).Type()
	uintType        = parquet.Uint(64).Type()
	timeType        = parquet.Timestamp(parquet.Microsecond).Type()
	windowBoundType = parquet.Timestamp(parquet.Millisecond).Type()
	// jsonType holds the values whose shape doesn't follow from their Go type, or doesn't fit a group or a MAP.
	jsonType = parquet.JSON().Type()
)

// place describes where a type occurs in the row.
type place struct {
	// path names the column, as in "value.items.price".
	path  string
	outer []reflect.Type
}

func (p place) refuse(t reflect.Type, why string) error {
	return fmt.Errorf("column %s has the type %v, which Parquet can't hold: %s", p.path, t, why)
}

// nodeFor returns the column or the group of columns for a type. Callers make it optional, which costs next to nothing.
func nodeFor(t reflect.Type, p place) (parquet.Node, error) {
	t = reflection.WithoutPointers(t)
	if node := scalar(t); node != nil {
		return node, nil
	}
	if slices.Contains(p.outer, t) {
		return parquet.Leaf(jsonType), nil
	}
	p.outer = append(slices.Clip(p.outer), t)
	switch t.Kind() {
	case reflect.Struct:
		return group(t, p)
	case reflect.Slice, reflect.Array, reflect.Map:
		return collection(t, p)
	}
	return nil, p.refuse(t, "leave the field out with `json:\"-\"`")
}

// scalar returns the leaf column for a Go type, or nil if the type needs a group or has no Parquet form.
func scalar(t reflect.Type) parquet.Node {
	switch {
	case t == reflect.TypeFor[time.Time]():
		return parquet.Leaf(timeType)
	case slices.ContainsFunc(textMarshalers, reflect.PointerTo(t).Implements):
		return parquet.String()
	case marshalsItself(t), t.Kind() == reflect.Interface:
		return parquet.Leaf(jsonType)
	}
	switch t.Kind() {
	case reflect.Bool:
		return parquet.Leaf(parquet.BooleanType)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64, reflect.Uint8, reflect.Uint16, reflect.Uint32:
		return parquet.Leaf(intType)
	case reflect.Uint, reflect.Uint64, reflect.Uintptr:
		return parquet.Leaf(uintType)
	case reflect.Float32:
		return parquet.Leaf(parquet.FloatType)
	case reflect.Float64:
		return parquet.Leaf(parquet.DoubleType)
	case reflect.String:
		return parquet.String()
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 && !marshalsItself(t.Elem()) {
			return parquet.Leaf(parquet.ByteArrayType)
		}
	}
	return nil
}

// encoding/json calls the methods of these interfaces.
var (
	textMarshalers = []reflect.Type{reflect.TypeFor[encoding.TextMarshaler](), reflect.TypeFor[encoding.TextAppender]()}
	marshalers     = append([]reflect.Type{reflect.TypeFor[json.Marshaler](), reflect.TypeFor[jsonv2.MarshalerTo]()}, textMarshalers...)
)

func marshalsItself(t reflect.Type) bool {
	return slices.ContainsFunc(marshalers, reflect.PointerTo(t).Implements)
}

func group(t reflect.Type, p place) (parquet.Node, error) {
	fields := jsonfield.Visible(t)
	if len(fields) == 0 && jsonfield.HasUnexportedData(t) {
		return nil, p.refuse(t, "export a field, or give the type a MarshalText method")
	}
	// A group needs at least one field, and a fixed set of names that differ by more than case, which readers ignore.
	fits := len(fields) > 0
	node := orderedGroup{Group: parquet.Group{}}
	for i, f := range fields {
		clashes := slices.ContainsFunc(fields[:i], func(other jsonfield.Field) bool { return strings.EqualFold(other.Name, f.Name) })
		if clashes || slices.Contains(f.Options, "embed") {
			fits = false
		}
		column, err := nodeFor(f.Go.Type, place{strings.TrimPrefix(p.path+"."+f.Name, "."), p.outer})
		if err != nil {
			return nil, err
		}
		if isWindowBound(t, f) {
			column = parquet.Leaf(windowBoundType)
		}
		node.Group[f.Name] = parquet.Optional(column)
		field := parquet.Group{f.Name: node.Group[f.Name]}.Fields()[0]
		if zero := omittedValue(t, f); zero != nil {
			field = plainField{field, zero}
		}
		node.fields = append(node.fields, field)
	}
	if !fits {
		return parquet.Leaf(jsonType), nil
	}
	return node, nil
}

// plainField is a field that JSON omits only if it is zero. Its column then holds that zero, because queries such as avg and
// WHERE NOT provisional would skip a null.
type plainField struct {
	parquet.Field
	zero *jsonlite.Value
}

// omittedValue returns the only value for which JSON can omit a field of the struct t, or nil if the field's absence means null.
func omittedValue(t reflect.Type, f jsonfield.Field) *jsonlite.Value {
	for depth := 1; depth < len(f.Index); depth++ {
		if t.FieldByIndex(f.Index[:depth]).Type.Kind() == reflect.Pointer { // the embedded struct may be nil
			return nil
		}
	}
	definesZero := reflect.PointerTo(f.Go.Type).Implements(reflect.TypeFor[interface{ IsZero() bool }]())
	if definesZero || marshalsItself(f.Go.Type) {
		return nil
	}
	switch zero := reflect.Zero(f.Go.Type); {
	case zero.Kind() == reflect.Bool:
		return jsonFalse
	case zero.Kind() == reflect.String:
		return jsonEmpty
	case zero.CanInt(), zero.CanUint(), zero.CanFloat():
		return jsonZero
	}
	return nil
}

// Parsing these constants can't fail.
var (
	jsonFalse, _ = jsonlite.Parse(`false`)
	jsonEmpty, _ = jsonlite.Parse(`""`)
	jsonZero, _  = jsonlite.Parse(`0`)
)

// isWindowBound reports whether a field of the struct t is the Start or End of a window, which t may embed.
func isWindowBound(t reflect.Type, f jsonfield.Field) bool {
	if len(f.Index) > 1 {
		t = t.FieldByIndex(f.Index[:len(f.Index)-1]).Type
	}
	return t == reflect.TypeFor[serde.Window]()
}

// orderedGroup keeps its fields in the order of the struct, whereas a parquet.Group sorts them by name.
type orderedGroup struct {
	parquet.Group
	fields []parquet.Field
}

func (g orderedGroup) Fields() []parquet.Field { return g.fields }

// collection returns the LIST for a slice or an array, or the MAP for a map.
func collection(t reflect.Type, p place) (parquet.Node, error) {
	element, err := nodeFor(t.Elem(), p)
	if err != nil {
		return nil, err
	}
	if t.Kind() != reflect.Map {
		return parquet.List(parquet.Optional(element)), nil
	}
	if marshalsItself(t.Key()) {
		return parquet.Leaf(jsonType), nil // a method can give two keys the same text, and readers refuse a MAP with duplicate keys
	}
	if zero := reflect.Zero(t.Key()); zero.Kind() != reflect.String && !zero.CanInt() && !zero.CanUint() {
		return nil, p.refuse(t, "use strings or integers as keys, or a slice of structs")
	}
	return parquet.Map(scalar(t.Key()), parquet.Optional(element)), nil
}
