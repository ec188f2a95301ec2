// Package avro converts between Avro data, Go values and JSON. A value arrives unchanged, or there is an error that names its field.
//
// Avro's encoding is simple. The work is in deciding which conversions are right, and general libraries decide that differently than
// a stream processor must. They refuse a schema because of a default that no reader needs, although the records with that schema are
// in the topic for good. They round a double to a float32, read a null as 0, and know nothing of the decimals and times of Kafka Connect.
//
// So this package has its own model of a schema, [Type], which keeps only what decides the bytes and their meaning. [Parse] creates
// it from an Avro schema, and [ParseConnect] from the schema in a JSON record of Kafka Connect.
//
// Whoever can register a schema or write a record controls the input. Time and memory stay proportional to its size, see reader.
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

// Type is a type of a schema. Types can form cycles. They do not change after parsing, so they are safe for concurrent use.
type Type struct {
	Kind Kind
	// Name is the full name of a record, an enum or a fixed type.
	Name     string
	Fields   []Field
	Branches []*Type

	aliases []string
	items   *Type // of an array or a map
	symbols []string
	// otherSymbol is the default of an enum, or "".
	otherSymbol string
	size        int
	logical
}

// Field is a field of a record.
type Field struct {
	Name string
	Type *Type

	aliases []string
	// standard is the default as decoded JSON. It is checked only when it is needed, see encodedDefault.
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

// Field returns the field of a record that has one of the names, or nil. Earlier names are preferred.
func (t *Type) Field(names ...string) *Field {
	if t == nil {
		return nil
	}
	for _, name := range names {
		if i := slices.IndexFunc(t.Fields, func(f Field) bool { return f.Name == name }); i >= 0 {
			return &t.Fields[i]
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

// encodedDefault returns the data for the default of a field. It returns false if there is none, or if it does not fit the type.
func (f *Field) encodedDefault() ([]byte, bool) {
	if !f.hasDefault {
		return nil, false
	}
	data, err := (&jsonInput{dialect: defaults}).append(nil, f.Type, f.standard)
	return data, err == nil
}

// fieldError is an error about a field. It gets its path while it returns through the records around the field.
type fieldError struct {
	path []string
	// The message has the path between these texts.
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

// within adds the name of a field to the path of an error. The name of the elements of an array or a map is "*".
func within(name string, err error) error {
	e, ok := err.(*fieldError)
	if !ok || len(e.path) > 50 {
		return err
	}
	return &fieldError{append([]string{name}, e.path...), e.before, e.after}
}
