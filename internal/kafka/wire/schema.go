package wire

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// kind is the type of a field.
type kind uint8

const (
	fixedKind  kind = iota // a value of exactly field.size bytes
	stringKind             // length is int16 or compact
	bytesKind              // length is int32 or compact
	arrayKind              // length is int32 or compact, elements are elem
	structKind             // fields, then tags in flexible versions
)

// field is a field of a struct or the element of an array.
type field struct {
	kind     kind
	size     int   // a fixedKind field's size in bytes
	min, max int16 // the range of versions that include this field
	nullable int16 // the first version that allows null
	tag      int32 // -1 if the field is not tagged
	elem     *field
	fields   []field // a struct's untagged fields
	tagged   []field
	memory   int // bytes of the decoded value, without what it points to
}

const never = math.MaxInt16 // a version that is never reached

// Memory of decoded values on a 64-bit machine, in bytes.
const (
	stringMemory  = 16
	sliceMemory   = 24
	pointerMemory = 8
	tagsMemory    = 8   // an empty kmsg.Tags
	firstTag      = 400 // the first tag allocates a map
	nextTag       = 80  // another entry, including space for growth
)

var fixedSizes = map[string]int{"bool": 1, "int8": 1, "int16": 2, "int32": 4, "int64": 8, "float64": 8, "uuid": 16}

// compile parses a schema.
func compile(schema string) (*field, error) {
	p := schemaParser{rest: "{" + schema + "}"}
	root := p.parseType()
	p.expect(p.rest == "", "unexpected text")
	if p.err != nil {
		return nil, fmt.Errorf("schema %q: %w", schema, p.err)
	}
	return root, nil
}

type schemaParser struct {
	rest string
	err  error // the first mistake
}

// expect records a mistake unless ok is true.
func (p *schemaParser) expect(ok bool, mistake string) {
	if !ok && p.err == nil {
		p.err = fmt.Errorf("%s before %q", mistake, p.rest)
	}
}

func (p *schemaParser) take(prefix string) bool {
	rest, ok := strings.CutPrefix(p.rest, prefix)
	p.rest = rest
	return ok
}

// takeAll consumes and returns the longest prefix that consists of the given characters.
func (p *schemaParser) takeAll(characters string) string {
	all := p.rest
	p.rest = strings.TrimLeft(all, characters)
	return all[:len(all)-len(p.rest)]
}

// word reads letters, digits and underscores.
func (p *schemaParser) word() string { return p.takeAll("abcdefghijklmnopqrstuvwxyz0123456789_") }

// number reads a decimal number, or returns the given default if there are no digits.
func (p *schemaParser) number(otherwise int16) int16 {
	digits := p.takeAll("0123456789")
	if digits == "" {
		return otherwise
	}
	v, err := strconv.ParseInt(digits, 10, 16)
	p.expect(err == nil, "a number is too large")
	return int16(v)
}

func (p *schemaParser) parseType() *field {
	f := &field{max: never, nullable: never, tag: -1}
	switch {
	case p.take("[]"):
		f.kind = arrayKind
		f.memory = sliceMemory
		if p.take("?") {
			f.nullable = p.number(0)
		}
		f.elem = p.parseType()
		return f
	case p.take("?{"):
		f.nullable = 0
		p.parseStruct(f)
		f.memory += pointerMemory
		return f
	case p.take("{"):
		p.parseStruct(f)
		return f
	}
	name := p.word()
	size, fixed := fixedSizes[name]
	switch {
	case fixed:
		f.kind = fixedKind
		f.size = size
		f.memory = size
	case name == "string":
		f.kind = stringKind
		f.memory = stringMemory
	case name == "bytes":
		f.kind = bytesKind
		f.memory = sliceMemory
	default:
		p.expect(false, "unknown type "+name)
	}
	if p.take("?") {
		f.nullable = p.number(0)
		if f.kind == stringKind {
			f.memory += pointerMemory
		}
	}
	return f
}

func (p *schemaParser) parseStruct(s *field) {
	s.kind = structKind
	s.memory = tagsMemory
	for first := true; p.err == nil && !p.take("}"); first = false {
		p.expect(first || p.take(","), "a comma is missing")
		p.take(" ")
		p.expect(p.word() != "" && p.take(" "), "the name of a field is missing")
		f := p.parseType()
		p.parseVersions(f)
		s.memory += (f.memory + 7) &^ 7
		if f.tag >= 0 {
			s.tagged = append(s.tagged, *f)
		} else {
			s.fields = append(s.fields, *f)
		}
	}
}

// parseVersions reads a field's optional version range, such as @3+ or @0-7, and its tag number, such as #1.
func (p *schemaParser) parseVersions(f *field) {
	if p.take("@") {
		f.min = p.number(-1)
		if !p.take("+") {
			p.expect(p.take("-"), "the end of the versions is missing")
			f.max = p.number(-1)
		}
	}
	if p.take("#") {
		f.tag = int32(p.number(-1))
	}
}
