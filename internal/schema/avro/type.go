// Package avro converts between Avro data, Go values and JSON. Conversions either preserve a value or fail with an
// error that names the field.
//
// Avro's encoding is simple. The hard part is deciding which conversions to allow, and general-purpose libraries make
// choices that don't suit a stream processor. They reject a schema over a default that no reader needs, even though
// records with that schema are in the topic for good. They round doubles to float32, read null as 0, and don't
// understand Kafka Connect's decimals and times.
//
// This package therefore has its own schema model, [Type], which keeps only what affects the encoding and its
// meaning. [Parse] builds a Type from an Avro schema, and [ParseConnect] builds one from the schema embedded in a
// Kafka Connect JSON record.
//
// Schemas and records are untrusted input, so decoding is limited to time and memory proportional to the input's size.
package avro

import (
	"fmt"
	"slices"
	"strings"
)

// Kind is how a type is encoded.
type Kind uint8

// The kinds of the Avro specification.
const (
	Null Kind = iota
	Boolean
	Int
	Long
	Float
	Double
	Bytes
	String
	Record
	Enum
	Array
	Map
	Fixed
	Union
)

var kindNames = []string{"null", "boolean", "int", "long", "float", "double", "bytes", "string", "record", "enum", "array", "map", "fixed", "union"}

func (k Kind) String() string { return kindNames[k] }

// Type is a node in a parsed schema. Types can form cycles. They are immutable after parsing, and safe for concurrent
// use.
type Type struct {
	Kind Kind
	// Name is the full name of a record, an enum or a fixed type.
	Name     string
	Fields   []Field
	Branches []*Type

	aliases []string
	items   *Type // element type of an array or map
	symbols []string
	// otherSymbol is an enum's default symbol, which replaces unknown symbols. It is "" if the enum has no default.
	otherSymbol string
	size        int
	logical
}

// Field is a field of a record.
type Field struct {
	Name string
	Type *Type

	aliases []string
	// standard is the default value, as decoded JSON. It isn't validated until encodedDefault needs it.
	standard   any
	hasDefault bool
}

// Label returns the full name of a named type, or else its kind. It tells the branches of a union apart.
func (t *Type) Label() string {
	if t.Name != "" {
		return t.Name
	}
	return t.Kind.String()
}

// String describes the type for an error message.
func (t *Type) String() string {
	switch {
	case t.meaning != plain:
		return t.logical.name
	case t.Kind == Union:
		var labels []string
		for _, branch := range t.Branches {
			labels = append(labels, branch.Label())
		}
		return fmt.Sprintf("%.200s", strings.Join(labels, " or "))
	}
	return t.Kind.String()
}

// Field tries each name in order and returns the first matching record field, or nil.
func (t *Type) Field(names ...string) *Field {
	if t == nil {
		return nil
	}
	for _, name := range names {
		if f := t.findField(func(f *Field) bool { return f.Name == name }); f != nil {
			return f
		}
	}
	return nil
}

func (t *Type) isInteger() bool { return t.Kind == Int || t.Kind == Long }
func (t *Type) isFloat() bool   { return t.Kind == Float || t.Kind == Double }
func (t *Type) isBytes() bool   { return t.Kind == Bytes || t.Kind == Fixed }

// nullBranch returns the index of null in a union, or -1.
func (t *Type) nullBranch() int {
	return slices.IndexFunc(t.Branches, func(branch *Type) bool { return branch.Kind == Null })
}

// encodedDefault returns the Avro encoding of the field's default. It returns false if the default is missing or
// doesn't match the field's type.
func (f *Field) encodedDefault() ([]byte, bool) {
	if !f.hasDefault {
		return nil, false
	}
	data, err := (&jsonInput{dialect: defaults}).append(nil, f.Type, f.standard)
	return data, err == nil
}

// fieldError is an error in one field. Each enclosing record extends the path as the error propagates.
type fieldError struct {
	path []string
	// before and after surround the path in the message.
	before, after string
}

// errField returns an error such as `field "a.b" is null`.
func errField(format string, arguments ...any) error {
	return &fieldError{before: "field ", after: " " + fmt.Sprintf(format, arguments...)}
}

func (e *fieldError) Error() string {
	if len(e.path) == 0 {
		return "the value" + e.after
	}
	return fmt.Sprintf("%s%.200q%s", e.before, strings.Join(e.path, "."), e.after)
}

// within prepends a field name to an error's path. Array and map elements are named "*".
func within(name string, err error) error {
	e, ok := err.(*fieldError)
	if !ok || len(e.path) > 50 {
		return err
	}
	return &fieldError{append([]string{name}, e.path...), e.before, e.after}
}
