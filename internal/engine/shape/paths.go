package shape

import (
	"encoding/json/v2"
	"reflect"
	"strings"
)

// Deepest is the number of objects within each other whose fields have a [Path].
const Deepest = 4

// mostPaths limits the depth for large types. One with 30 fields that refer to each other's types would have almost a million paths.
const mostPaths = 500

// Path is a field that a type reads from a JSON object, or from an object within it.
type Path struct {
	// Name is a JSON pointer such as "/customer/id". Its case does not matter to a decoder.
	Name string
	// Optional is set if the type expects values without the field: it or an object around it is a pointer, or is left out when empty.
	Optional bool
}

// Paths returns the fields that a serde with the given name decodes into a type, each before those within it. It returns none if the format is not
// JSON. It does not look into a type that decodes itself, because that can know several names for a field.
func Paths(t reflect.Type, serde string) (paths []Path) {
	d := newDescriber(serde)
	if d.format != "json" {
		return nil
	}
	d.decodes = true
	root := strings.TrimLeft(d.describe(t), "*")
	for depth := 1; depth <= Deepest; depth++ {
		deeper := d.paths(root, Path{}, depth)
		if depth > 1 && len(deeper) > mostPaths {
			break
		}
		paths = deeper
	}
	return paths
}

func (d *describer) paths(t string, parent Path, depth int) (paths []Path) {
	if depth == 0 {
		return nil
	}
	for _, f := range d.structs[t] {
		inner, isPointer := strings.CutPrefix(f.Type, "*")
		p := Path{parent.Name + "/" + f.Name, parent.Optional || isPointer || f.Omit != ""}
		paths = append(append(paths, p), d.paths(inner, p, depth-1)...)
	}
	return paths
}

func decodesItself(t reflect.Type) bool {
	return implements[json.Unmarshaler](t) || implements[json.UnmarshalerFrom](t)
}
