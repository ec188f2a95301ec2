package schemas

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/twmb/franz-go/pkg/sr"
)

// maxApplied limits how many subschemas may apply to one JSON value through keywords such as allOf and $ref. Each
// level of nesting can double the count.
const maxApplied = 10_000

// parseJSON only reads the title and the names of properties. Most readers need no more than that, because JSON can be decoded without its schema.
func (s *Schema) parseJSON(sources []source) error {
	var root any
	caseMatters := map[string]bool{}
	for i, source := range sources {
		root = nil
		if err := json.Unmarshal([]byte(source.text), &root); err != nil && i == len(sources)-1 {
			return err
		}
		addCaseTwins(caseMatters, root)
	}
	keywords, _ := root.(map[string]any)
	title, _ := keywords["title"].(string)
	id, _ := keywords["$id"].(string)
	defaults := slices.ContainsFunc(sources, func(s source) bool { return strings.Contains(s.text, `"default"`) })
	s.Types = []*Type{{Format: sr.TypeJSON, Name: title, MayHaveDefaults: defaults, CaseMatters: caseMatters, JSON: sync.OnceValues(func() (compiled *jsonschema.Schema, err error) {
		defer refusePanic(&err)
		if compiled, err = compileJSON(id, sources); err != nil {
			return nil, invalid("%v", err)
		}
		return compiled, nil
	})}}
	return nil
}

// addCaseTwins collects the property names that differ from a sibling property only in case.
func addCaseTwins(names map[string]bool, schema any) {
	switch schema := schema.(type) {
	case []any:
		for _, part := range schema {
			addCaseTwins(names, part)
		}
	case map[string]any:
		properties, _ := schema["properties"].(map[string]any)
		seen := map[string]string{}
		for name := range properties {
			if twin, found := seen[strings.ToLower(name)]; found {
				names[name] = true
				names[twin] = true
			}
			seen[strings.ToLower(name)] = name
		}
		for _, part := range schema {
			addCaseTwins(names, part)
		}
	}
}

// compileJSON compiles the last source. The other sources' names are resolved relative to its $id.
func compileJSON(id string, sources []source) (*jsonschema.Schema, error) {
	c := jsonschema.NewCompiler()
	c.DefaultDraft(jsonschema.Draft7)         // same default as Confluent's registry
	c.UseLoader(jsonschema.SchemeURLLoader{}) // the default would read files
	c.UseRegexpEngine(compilePattern)
	root := &url.URL{Scheme: "https", Host: "registry.invalid", Path: "/leat-schema.json"}
	base, err := root.Parse(id)
	if err != nil {
		return nil, err
	}
	for i, source := range sources {
		at := root
		if i < len(sources)-1 {
			if at, err = base.Parse(source.name); err != nil {
				return nil, err
			}
		}
		document, err := jsonschema.UnmarshalJSON(strings.NewReader(source.text))
		if err == nil {
			err = c.AddResource(at.String(), document)
		}
		if _, twice := errors.AsType[*jsonschema.ResourceExistsError](err); err != nil && !twice {
			return nil, err
		}
	}
	compiled, err := c.Compile(root.String())
	if err != nil {
		return nil, err
	}
	return compiled, checkApplied(compiled)
}

// compilePattern compiles a regular expression. A pattern that Go doesn't support, such as a JavaScript lookahead,
// matches everything. Rejecting it would make the whole schema unusable for writing.
func compilePattern(pattern string) (jsonschema.Regexp, error) {
	if compiled, err := regexp.Compile(pattern); err == nil {
		return compiled, nil
	}
	return regexp.MustCompile(""), nil
}

// checkApplied returns an error if the validation of some value would apply too many schemas to it.
func checkApplied(root *jsonschema.Schema) error {
	counts := map[*jsonschema.Schema]int{}
	next := []*jsonschema.Schema{root}
	var count func(*jsonschema.Schema) int
	count = func(s *jsonschema.Schema) int {
		if n, known := counts[s]; known || s == nil {
			return n
		}
		counts[s] = maxApplied + 1 // makes a cycle exceed the limit
		same, inner := subschemas(s)
		next = append(next, inner...)
		n := 1
		for _, other := range same {
			n = min(n+count(other), maxApplied+1)
		}
		counts[s] = n
		return n
	}
	for ; len(next) > 0; next = next[1:] {
		if count(next[0]) > maxApplied {
			return fmt.Errorf("it applies more than %d schemas to one value", maxApplied)
		}
	}
	return nil
}

// subschemas returns the schemas that s applies to the value itself, and the ones it applies to the value's children.
// Entries may be nil.
func subschemas(s *jsonschema.Schema) (same, inner []*jsonschema.Schema) {
	same = slices.Concat([]*jsonschema.Schema{s.Ref, s.RecursiveRef, s.Not, s.If, s.Then, s.Else}, s.AllOf, s.AnyOf, s.OneOf)
	same = slices.AppendSeq(same, maps.Values(s.DependentSchemas))
	if s.DynamicRef != nil {
		same = append(same, s.DynamicRef.Ref)
	}
	for _, dependency := range s.Dependencies {
		other, _ := dependency.(*jsonschema.Schema)
		same = append(same, other)
	}
	inner = append([]*jsonschema.Schema{s.PropertyNames, s.UnevaluatedProperties, s.Contains, s.Items2020, s.UnevaluatedItems}, s.PrefixItems...)
	inner = slices.AppendSeq(slices.AppendSeq(inner, maps.Values(s.Properties)), maps.Values(s.PatternProperties))
	for _, keyword := range []any{s.AdditionalProperties, s.Items, s.AdditionalItems} {
		one, _ := keyword.(*jsonschema.Schema)
		several, _ := keyword.([]*jsonschema.Schema)
		inner = append(append(inner, one), several...)
	}
	return same, inner
}

// Validate returns an error that names the fields in which a JSON text does not match a schema.
func Validate(s *jsonschema.Schema, text []byte) error {
	value, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return err
	}
	if err := s.Validate(value); err != nil {
		_, details, _ := strings.Cut(err.Error(), "\n") // the first line only names our placeholder URL
		return fmt.Errorf("the JSON does not match its schema: %.500s", strings.Join(strings.Fields(details), " "))
	}
	return nil
}
