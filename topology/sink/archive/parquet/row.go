package parquet

import (
	"cmp"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/parquet-go/jsonlite"
	"github.com/parquet-go/parquet-go"

	"github.com/leatlog/leat/internal/schema/exact"
	"github.com/leatlog/leat/topology/internal/fileformat"
)

// A row's Go type decides its columns, but the values come from the row's JSON. That way, only encoding/json decides which
// marshal method applies, which fields are omitted and what is null, and both formats agree.
//
// parquet-go can't do this for us: its Schema.Deconstruct doesn't support null list elements, and its own conversion from
// JSON supports neither maps nor bytes.

// jsonOptions also accept NaN and the infinities, which Parquet's floats can hold.
var jsonOptions = jsonv2.JoinOptions(fileformat.JSONOptions, jsonv2.WithMarshalers(jsonv2.JoinMarshalers(exact.MarshalTime, exact.MarshalNonFinite)))

// position locates a value in a nested row. The paper "Dremel: Interactive Analysis of Web-Scale Datasets" defines the levels.
type position struct {
	// repetition is the depth of the list in which this value begins a further element, or 0 if it begins a row.
	repetition int
	// definition counts the enclosing optional and repeated nodes that are present.
	definition int
	// lists counts the enclosing lists and maps.
	lists int
	// leaf is the index of the value's first leaf column.
	leaf int
}

// rowBuilder turns the JSON of a row into Parquet values.
type rowBuilder struct {
	values parquet.Row
	// err is set if a value didn't fit its column. The row is then invalid.
	err error
}

// build returns the values for a row. They are valid until the next call.
func (b *rowBuilder) build(schema *parquet.Schema, row any) (parquet.Row, error) {
	text, err := jsonv2.Marshal(row, jsonOptions)
	if err != nil {
		return nil, err
	}
	document, err := jsonlite.Parse(string(text))
	if err != nil {
		return nil, err
	}
	b.values = b.values[:0]
	b.add(schema, document, position{})
	// A list of structs yields its values element by element, but the writer needs them column by column.
	slices.SortStableFunc(b.values, func(x, y parquet.Value) int { return cmp.Compare(x.Column(), y.Column()) })
	return b.values, b.err
}

// add appends at least one value for each of the node's leaves, and returns the index of the next leaf. If v is nil, the
// values are all null.
func (b *rowBuilder) add(node parquet.Node, v *jsonlite.Value, at position) (next int) {
	if v != nil && v.Kind() == jsonlite.Null {
		v = nil
	}
	if v != nil && node.Optional() {
		at.definition++
	}
	if node.Leaf() {
		return b.addLeaf(node.Type(), v, at)
	}
	fields := node.Fields()
	if fields[0].Repeated() {
		return b.addEntries(fields[0], v, at)
	}
	found := 0
	for _, field := range fields {
		member := v.LookupPath(field.Name()) // nil if v is nil
		if member != nil {
			found++
		} else if plain, ok := field.(plainField); ok && v != nil {
			member = plain.zero
		}
		at.leaf = b.add(field, member, at)
	}
	if v != nil && found < v.Len() {
		b.err = fmt.Errorf("a field in %.200s has no column: check the struct's json tags", v.JSON())
	}
	return at.leaf
}

// addEntries is add for the repeated group in a LIST or a MAP, whose fields are an element, or a key and a value.
func (b *rowBuilder) addEntries(entry parquet.Node, v *jsonlite.Value, at position) (next int) {
	if v == nil || v.Len() == 0 {
		return b.add(entry, nil, at)
	}
	at.definition++
	at.lists++
	fields := entry.Fields()
	if v.Kind() == jsonlite.Array {
		for element := range v.Array {
			next = b.add(fields[0], element, at)
			at.repetition = at.lists
		}
		return next
	}
	for key, value := range v.Object {
		valueAt := at
		valueAt.leaf = b.addText(fields[0].Type(), key, at)
		next = b.add(fields[1], value, valueAt)
		at.repetition = at.lists
	}
	return next
}

func (b *rowBuilder) addLeaf(t parquet.Type, v *jsonlite.Value, at position) (next int) {
	switch {
	case v == nil:
		return b.addValue(parquet.NullValue(), at)
	case v.Kind() == jsonlite.String && t != jsonType && t != parquet.ByteArrayType:
		return b.addText(t, v.String(), at) // this includes numbers with the "string" option
	}
	return b.addText(t, v.JSON(), at)
}

func (b *rowBuilder) addText(t parquet.Type, text string, at position) (next int) {
	value, err := parse(t, text)
	if err != nil {
		b.err = err
	}
	return b.addValue(value, at)
}

func (b *rowBuilder) addValue(value parquet.Value, at position) (next int) {
	b.values = append(b.values, value.Level(at.repetition, at.definition, at.leaf))
	return at.leaf + 1
}

// parse converts the text of a JSON value to one of the types of leaf columns.
func parse(t parquet.Type, text string) (parquet.Value, error) {
	switch t {
	case parquet.BooleanType:
		return parquet.BooleanValue(text == "true"), nil
	case intType, windowBoundType:
		n, err := strconv.ParseInt(text, 10, 64)
		return parquet.Int64Value(n), err
	case uintType:
		n, err := strconv.ParseUint(text, 10, 64)
		return parquet.Int64Value(int64(n)), err
	case parquet.FloatType:
		f, err := strconv.ParseFloat(text, 32)
		return parquet.FloatValue(float32(f)), err
	case parquet.DoubleType:
		f, err := strconv.ParseFloat(text, 64)
		return parquet.DoubleValue(f), err
	case timeType:
		at, err := time.Parse(time.RFC3339, text)
		return parquet.Int64Value(at.UnixMicro()), err
	case parquet.ByteArrayType:
		var data []byte
		err := json.Unmarshal([]byte(text), &data) // accepts both a slice's base64 and an array's list of numbers
		return parquet.ByteArrayValue(data), err
	}
	return parquet.ByteArrayValue([]byte(text)), nil
}
