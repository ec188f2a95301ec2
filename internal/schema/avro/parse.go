package avro

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/leatlog/leat/internal/schema/exact"
)

// Parse parses schemas and returns the type of the last one. The earlier schemas define the named types that it
// refers to.
//
// Registries have accepted schemas that violate the specification, and a reader can't fix them. So Parse rejects a
// schema only if it leaves the encoding ambiguous. It tolerates comments, invalid names, defaults of the wrong type
// and duplicate definitions.
func Parse(texts ...string) (t *Type, err error) {
	p := parser{named: map[string]*Type{}}
	for _, text := range texts {
		tree, err := exact.JSONTree([]byte(comments.ReplaceAllString(text, "$1")))
		if err != nil {
			return nil, err
		}
		if t, err = p.parse(tree, ""); err != nil {
			return nil, err
		}
	}
	for _, early := range p.early {
		defined := p.lookUp(early.name, early.namespace)
		if defined == nil {
			return nil, fmt.Errorf("the type %.100q is not defined", early.name)
		}
		*early.placeholder = *defined
	}
	return t, nil
}

// comments matches the comments that Apache Avro's Java library allows. It also captures string literals, so that
// comment markers inside them are preserved.
var comments = regexp.MustCompile(`(?s)("(?:[^"\\]|\\.)*")|//[^\n]*|/\*.*?\*/`)

// object is a decoded JSON object. Its methods return zero values for attributes that are missing or have another type.
type object map[string]any

func objectOf(v any) object {
	o, _ := v.(map[string]any)
	return o
}

func (o object) text(name string) string {
	s, _ := o[name].(string)
	return s
}

func (o object) list(name string) []any {
	list, _ := o[name].([]any)
	return list
}

func (o object) texts(name string) (texts []string) {
	for _, v := range o.list(name) {
		texts = append(texts, fmt.Sprint(v))
	}
	return texts
}

// number returns an integer attribute, which may be quoted.
func (o object) number(name string) (int, bool) {
	n, err := strconv.Atoi(fmt.Sprint(o[name]))
	return n, err == nil
}

type parser struct {
	named map[string]*Type
	// early lists forward references, which are resolved after parsing.
	early []reference
}

type reference struct {
	name, namespace string
	placeholder     *Type
}

func (p *parser) lookUp(name, namespace string) *Type {
	if strings.Contains(name, ".") {
		return p.named[strings.TrimPrefix(name, ".")]
	}
	return cmp.Or(p.named[namespace+"."+name], p.named[name])
}

func (p *parser) parse(tree any, namespace string) (*Type, error) {
	switch tree := tree.(type) {
	case string:
		if kind := slices.Index(kindNames[:Record], tree); kind >= 0 {
			return &Type{Kind: Kind(kind)}, nil
		}
		t := p.lookUp(tree, namespace)
		if t == nil {
			t = new(Type)
			p.early = append(p.early, reference{tree, namespace, t})
		}
		return t, nil
	case []any:
		t := &Type{Kind: Union}
		for _, element := range tree {
			branch, err := p.parse(element, namespace)
			if err != nil {
				return nil, err
			} else if branch.Kind == Union {
				return nil, errors.New("a union contains another union")
			}
			t.Branches = append(t.Branches, branch)
		}
		return t, nil
	case map[string]any:
		return p.parseObject(tree, namespace)
	}
	return nil, fmt.Errorf("%.100v is not a type", tree)
}

func (p *parser) parseObject(o object, namespace string) (t *Type, err error) {
	switch kind := o.text("type"); kind {
	case "array":
		t = &Type{Kind: Array}
		t.items, err = p.parse(o["items"], namespace)
	case "map":
		t = &Type{Kind: Map}
		t.items, err = p.parse(o["values"], namespace)
	case "record", "error":
		t = p.define(Record, o, namespace)
		err = p.parseFields(t, o)
	case "enum":
		t = p.define(Enum, o, namespace)
		t.symbols = o.texts("symbols")
		t.otherSymbol = o.text("default")
	case "fixed":
		t = p.define(Fixed, o, namespace)
		var given bool
		t.size, given = o.number("size")
		if !given || t.size < 0 {
			err = fmt.Errorf("the fixed type %.100q has no valid size", t.Name)
		}
	default:
		if t, err = p.parse(o["type"], namespace); err != nil || t.Name != "" {
			return t, err // a named type is shared, so don't apply this reference's attributes to it
		}
	}
	t.explain(o)
	return t, err
}

func (p *parser) define(kind Kind, o object, namespace string) *Type {
	t := &Type{Kind: kind, Name: cmp.Or(o.text("name"), kind.String()), aliases: o.texts("aliases")}
	if own, given := o["namespace"].(string); given {
		namespace = own
	}
	if !strings.Contains(t.Name, ".") {
		t.Name = namespace + "." + t.Name
	}
	t.Name = strings.TrimPrefix(t.Name, ".")
	p.named[t.Name] = t
	return t
}

func (p *parser) parseFields(t *Type, o object) error {
	fields, given := o["fields"].([]any)
	if !given {
		return fmt.Errorf("the record %.100q has no list of fields", t.Name)
	}
	namespace := t.Name[:max(0, strings.LastIndexByte(t.Name, '.'))]
	for _, tree := range fields {
		o := objectOf(tree)
		f := Field{Name: o.text("name"), aliases: o.texts("aliases")}
		f.standard, f.hasDefault = o["default"]
		var err error
		f.Type, err = p.parse(o["type"], namespace)
		if err != nil {
			return err
		}
		// A common mistake is to put logicalType on the field instead of on its type. The specification ignores it there, but
		// we honor it.
		for _, part := range append([]*Type{f.Type}, f.Type.Branches...) {
			if part.Name == "" {
				part.explain(o)
			}
		}
		t.Fields = append(t.Fields, f)
	}
	return nil
}
