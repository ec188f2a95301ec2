package wire

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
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
	root, err := p.parseType()
	if err == nil && p.rest != "" {
		err = fmt.Errorf("unexpected text %q", p.rest)
	}
	if err != nil {
		return nil, fmt.Errorf("schema %q: %w", schema, err)
	}
	return root, nil
}

// compiled are the schemas by API key. Each is compiled when the first table needs it, and shared
// by all tables.
var compiled = func() map[int16]func() (*field, error) {
	all := make(map[int16]func() (*field, error), len(schemas))
	for key, schema := range schemas {
		all[key] = sync.OnceValues(func() (*field, error) { return compile(schema) })
	}
	return all
}()

type schemaParser struct{ rest string }

func (p *schemaParser) take(prefix string) bool {
	rest, ok := strings.CutPrefix(p.rest, prefix)
	p.rest = rest
	return ok
}

func isWordByte(c byte) bool {
	letter := c >= 'a' && c <= 'z'
	digit := c >= '0' && c <= '9'
	return letter || digit || c == '_'
}

// word reads letters, digits and underscores.
func (p *schemaParser) word() string {
	n := 0
	for n < len(p.rest) && isWordByte(p.rest[n]) {
		n++
	}
	w := p.rest[:n]
	p.rest = p.rest[n:]
	return w
}

// number reads a decimal number, or returns the given default if there are no digits.
func (p *schemaParser) number(otherwise int16) (int16, error) {
	n := 0
	for n < len(p.rest) && p.rest[n] >= '0' && p.rest[n] <= '9' {
		n++
	}
	if n == 0 {
		return otherwise, nil
	}
	v, err := strconv.ParseInt(p.rest[:n], 10, 16)
	p.rest = p.rest[n:]
	return int16(v), err
}

func (p *schemaParser) parseType() (*field, error) {
	f := &field{max: never, nullable: never, tag: -1}
	var err error
	switch {
	case p.take("[]"):
		f.kind = arrayKind
		f.memory = sliceMemory
		if p.take("?") {
			f.nullable, err = p.number(0)
			if err != nil {
				return nil, err
			}
		}
		f.elem, err = p.parseType()
		return f, err
	case p.take("?{"):
		f.nullable = 0
		err = p.parseStruct(f)
		f.memory += pointerMemory
		return f, err
	case p.take("{"):
		return f, p.parseStruct(f)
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
		return nil, fmt.Errorf("unknown type %q before %q", name, p.rest)
	}
	if p.take("?") {
		f.nullable, err = p.number(0)
		if f.kind == stringKind {
			f.memory += pointerMemory
		}
	}
	return f, err
}

func (p *schemaParser) parseStruct(s *field) error {
	s.kind = structKind
	s.memory = tagsMemory
	if p.take("}") {
		return nil
	}
	for {
		p.take(" ")
		if p.word() == "" || !p.take(" ") {
			return fmt.Errorf("the name of a field is missing before %q", p.rest)
		}
		f, err := p.parseType()
		if err != nil {
			return err
		}
		if err := p.parseVersions(f); err != nil {
			return err
		}
		s.memory += (f.memory + 7) &^ 7
		if f.tag >= 0 {
			s.tagged = append(s.tagged, *f)
		} else {
			s.fields = append(s.fields, *f)
		}
		if p.take("}") {
			return nil
		}
		if !p.take(",") {
			return fmt.Errorf("a comma is missing before %q", p.rest)
		}
	}
}

// parseVersions reads a field's optional version range, such as @3+ or @0-7, and its tag number, such as #1.
func (p *schemaParser) parseVersions(f *field) (err error) {
	if p.take("@") {
		f.min, err = p.number(-1)
		if err != nil {
			return err
		}
		if !p.take("+") {
			if !p.take("-") {
				return fmt.Errorf("versions end at %q", p.rest)
			}
			f.max, err = p.number(-1)
			if err != nil {
				return err
			}
		}
	}
	if p.take("#") {
		tag, err := p.number(-1)
		f.tag = int32(tag)
		return err
	}
	return nil
}
