package schema

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"slices"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/leatlog/leat/internal/kafka/schemas"
)

// defaultsOf returns a function that adds the defaults of a schema to the objects that lack their fields. It leaves invalid JSON as it is.
//
// A producer may leave out "currency" because its schema says that this means "EUR". Without the default we would read "".
func defaultsOf(t *schemas.Type) func(data []byte) []byte {
	var s *jsonschema.Schema
	if t.MayHaveDefaults {
		s, _ = t.JSON() // JSON can be read with an invalid schema
	}
	if s == nil {
		return func(data []byte) []byte { return data }
	}
	return func(data []byte) []byte {
		value, err := jsonschema.UnmarshalJSON(bytes.NewReader(data))
		if err != nil || !addDefaults([]*jsonschema.Schema{s}, value) || !jsontext.Value(data).IsValid() {
			return data
		}
		completed, _ := json.Marshal(value) // it was JSON before
		return completed
	}
}

// maxApplying limits the work for one value.
const maxApplying = 100

// applying returns some schemas and those that always apply together with them, each once. Of a choice, only that between null and
// one other type counts, which is how producers write an optional field.
func applying(next ...*jsonschema.Schema) (all []*jsonschema.Schema) {
	for ; len(next) > 0 && len(all) < maxApplying; next = next[1:] {
		if s := next[0]; s != nil && !slices.Contains(all, s) {
			all, next = append(all, s), slices.Concat(next, s.AllOf, []*jsonschema.Schema{s.Ref})
			others := slices.DeleteFunc(slices.Concat(s.OneOf, s.AnyOf), func(s *jsonschema.Schema) bool {
				return s.Types != nil && s.Types.String() == "[null]"
			})
			if len(others) == 1 {
				next = append(next, others[0])
			}
		}
	}
	return all
}

// addDefaults reports whether it has changed a decoded value.
func addDefaults(of []*jsonschema.Schema, value any) (changed bool) {
	var items []*jsonschema.Schema
	properties := map[string][]*jsonschema.Schema{}
	for _, s := range applying(of...) {
		items = append(items, itemsOf(s))
		for name, property := range s.Properties {
			properties[name] = append(properties[name], property)
		}
	}
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			changed = addDefaults(items, item) || changed
		}
	case map[string]any:
		for name, property := range properties {
			if member, given := value[name]; given {
				changed = addDefaults(property, member) || changed
				continue
			}
			all := applying(property...)
			if i := slices.IndexFunc(all, func(s *jsonschema.Schema) bool { return s.Default != nil && *s.Default != nil }); i >= 0 {
				value[name], changed = *all[i].Default, true
			}
		}
	}
	return changed
}
