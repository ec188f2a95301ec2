package avro

import (
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	"github.com/leatlog/leat/internal/reflection"
	"github.com/leatlog/leat/internal/schema/exact"
)

// Kafka Connect's JSON and Avro converters represent the same values. This file translates the JSON into Avro data,
// so that both formats are decoded into Go types by the same code.

var connectKinds = map[string]Kind{
	"boolean": Boolean, "int8": Int, "int16": Int, "int32": Int, "int64": Long, "float": Float, "double": Double,
	"bytes": Bytes, "string": String, "struct": Record, "array": Array, "map": Map,
}

var nullType = &Type{Kind: Null}

// ParseConnect parses the "schema" member of a record written by Kafka Connect's JsonConverter.
func ParseConnect(text []byte) (*Type, error) {
	tree, err := exact.JSONTree(text)
	if err != nil {
		return nil, err
	}
	root := objectOf(tree)
	delete(root, "optional") // a null value arrives as a tombstone, so the root needs no null branch
	return parseConnect(root)
}

func parseConnect(o object) (t *Type, err error) {
	kind, known := connectKinds[o.text("type")]
	if !known {
		return nil, fmt.Errorf("%.100q is not a Kafka Connect type", o.text("type"))
	}
	t = &Type{Kind: kind}
	switch kind {
	case Array:
		t.items, err = parseConnect(objectOf(o["items"]))
	case Map:
		t.items, err = parseConnect(objectOf(o["values"]))
	case Record:
		t.Name = o.text("name")
		for _, tree := range o.list("fields") {
			f := Field{Name: objectOf(tree).text("field")}
			f.Type, err = parseConnect(objectOf(tree))
			if err != nil {
				return nil, err
			}
			t.Fields = append(t.Fields, f)
		}
	}
	t.explain(object{"connect.name": o["name"], "connect.parameters": o["parameters"]})
	if o["optional"] == true {
		t = &Type{Kind: Union, Branches: []*Type{nullType, t}}
	}
	return t, err
}

// FromConnect converts Kafka Connect's JSON to Avro data. It ignores JSON members that aren't in the schema.
func (t *Type) FromConnect(text []byte) ([]byte, error) { return t.fromJSON(text, connect) }

// ConnectTypeFor infers a type for a schemaless JSON object from Kafka Connect, given the object's member names. The
// Go type determines how strings are interpreted. Numbers can't be read as times, because their unit is unknown.
func ConnectTypeFor(goType reflect.Type, names []string, o Options) *Type {
	t := &Type{Kind: Record}
	for _, name := range names {
		t.Fields = append(t.Fields, Field{Name: name})
	}
	used := map[string]reflect.Type{}
	if IsStruct(goType) {
		for _, f := range o.fieldsOf(goType) {
			if g := o.fieldFor(f, t); g != nil {
				used[g.Name] = f.goType
			}
		}
	}
	t.Fields = nil
	for _, name := range names {
		if fieldType := used[name]; fieldType != nil {
			t.Fields = append(t.Fields, Field{Name: name, Type: guess(fieldType, 0)})
		} else if o.Key {
			t.Fields = append(t.Fields, Field{Name: name, Type: guess(goType, 0)})
		}
	}
	return t
}

// guess returns a union of all the JSON values that might be decoded into a field of type goType.
func guess(goType reflect.Type, depth int) *Type {
	goType = reflection.WithoutPointers(goType)
	text, number := &Type{Kind: String}, &Type{Kind: Double}
	t := &Type{Kind: Union, Branches: []*Type{nullType, {Kind: Boolean}, {Kind: Long}, text, number, variableDecimal}}
	parser, parses := reflect.New(goType).Interface().(encoding.TextUnmarshaler)
	switch kind := goType.Kind(); {
	case goType == durationType:
		text.logical = logicals["io.debezium.time.IsoTime"]
	case parses && parser.UnmarshalText([]byte("1.5")) == nil && kind != reflect.String, goType == numberType:
		text.logical = logical{meaning: unsureDecimal, name: "string"}
		t.Branches = slices.Delete(t.Branches, 4, 5) // drop the double branch, which would round the number
	case parses:
	case kind == reflect.Float32:
		number.Kind = Float
		fallthrough
	case kind == reflect.Float64:
		// Try the number branch first, so that the string "NaN" is read as a float.
		t.Branches[3] = number
		t.Branches[4] = text
	case goType == reflect.TypeFor[json.RawMessage](), kind == reflect.Struct, kind == reflect.Map:
		text.logical = logical{meaning: embeddedJSON, name: "string"}
	case isByteSlice(goType):
		text.Kind = Bytes
	case kind == reflect.Slice && depth < 10:
		t.Branches = append(t.Branches, &Type{Kind: Array, items: guess(goType.Elem(), depth+1)})
	}
	return t
}
