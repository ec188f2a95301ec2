package expect

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/shape"
)

// RecentValues is the number of a topic's values that [Fields] remembers.
const RecentValues = 500

// absentFrom is the number of consecutive values that must lack a field, if there are that many.
const absentFrom = 100

// These limit the memory for one value. An object with more members is a map, and its names mean nothing.
const mostElements, mostMembers = 4, 200

// Fields finds the fields of a struct that are misspelled, or that the producer has renamed.
//
// If a producer renames "amount" to "cents", the decoder leaves the amount zero, and nothing fails. A missing field alone
// proves little, because many producers leave out empty ones. An unknown field proves nothing either, because many structs read
// only a part of a record. So a field is reported only if no recent value has it, and an unknown field has taken its place.
type Fields struct {
	root *shape.Object
	// recent has the objects in each recent value, the oldest value first.
	recent [][]object
	// added counts the values since the last call of Missing.
	added int
}

// object is a JSON object that was decoded into a struct.
type object struct {
	of *shape.Object
	// known says for each of the struct's fields whether the object has it. unknown has the object's other members.
	known   []bool
	unknown map[string]shape.Kind
	// eventType has the values of the members that usually name a type of event, or is "".
	eventType string
}

var eventTypeNames = []string{"type", "kind", "event", "eventtype", "eventname", "op", "action"}

// NewFields returns the check for a topic whose values are decoded into a struct.
func NewFields(root *shape.Object) *Fields { return &Fields{root: root} }

// Add takes the topic's next value. It ignores tombstones, and leaves invalid JSON to the source's error policy.
func (f *Fields) Add(value []byte) {
	var decoded any
	if json.Unmarshal(value, &decoded) != nil {
		return
	}
	if objects := objectsIn(decoded, f.root, ""); len(objects) > 0 {
		f.added++
		f.recent = append(f.recent, objects)
		f.recent = slices.Delete(f.recent, 0, max(0, len(f.recent)-RecentValues))
	}
}

// objectsIn returns the objects within a value. They inherit eventType from the objects around them.
func objectsIn(value any, of *shape.Object, eventType string) (objects []object) {
	if elements, isArray := value.([]any); isArray {
		for _, element := range elements[:min(len(elements), mostElements)] {
			objects = append(objects, objectsIn(element, of, eventType)...)
		}
	}
	members, isObject := value.(map[string]any)
	if !isObject || len(members) > mostMembers {
		return objects
	}
	names := slices.Sorted(maps.Keys(members))
	for _, name := range names {
		if text, isText := members[name].(string); isText && slices.Contains(eventTypeNames, normalized(name)) {
			eventType += fmt.Sprintf("%.100q", text)
		}
	}
	o := object{of: of, known: make([]bool, len(of.Members)), unknown: map[string]shape.Kind{}, eventType: eventType}
	for _, name := range names {
		i := of.IndexOf(name)
		if i < 0 {
			o.unknown[name] = kindOf(members[name])
			continue
		}
		o.known[i] = true
		if inner := of.Members[i].Object; inner != nil {
			objects = append(objects, objectsIn(members[name], inner, eventType)...)
		}
	}
	return append(objects, o)
}

func kindOf(value any) shape.Kind {
	switch value.(type) {
	case string:
		return shape.StringKind
	case float64:
		return shape.NumberKind
	case bool:
		return shape.BoolKind
	case []any:
		return shape.ArrayKind
	case map[string]any:
		return shape.ObjectKind
	}
	return shape.NullKind
}

func byStruct(values [][]object) map[*shape.Object][]object {
	objects := map[*shape.Object][]object{}
	for _, o := range slices.Concat(values...) {
		objects[o.of] = append(objects[o.of], o)
	}
	return objects
}

// Missing describes each field that is misspelled or renamed. The values that were added since the last call come from several
// partitions in no particular order, so all of them must lack the field.
func (f *Fields) Missing() (found []string) {
	latest := f.recent[max(0, len(f.recent)-max(f.added, absentFrom)):]
	f.added = 0
	remembered := byStruct(f.recent)
	for of, objects := range byStruct(latest) {
		for i, field := range of.Members {
			if field.Optional || slices.ContainsFunc(objects, func(o object) bool { return o.known[i] }) {
				continue
			}
			var quoted []string
			for _, name := range replacements(field, objects) {
				hasBoth := func(o object) bool { return o.known[i] && o.unknown[name] != shape.NullKind }
				if !slices.ContainsFunc(remembered[of], hasBoth) { // otherwise the field is only rare
					quoted = append(quoted, fmt.Sprintf("%.100q", of.Prefix+name))
				}
			}
			if len(quoted) > 0 {
				found = append(found, fmt.Sprintf("the program reads the field %q, but none of %d recent records has it; they have %s instead, which the program doesn't read",
					of.Prefix+field.Name, len(latest), strings.Join(quoted, " and ")))
			}
		}
	}
	slices.Sort(found)
	return found
}

// replacements returns the unknown members that may have taken a missing field's place.
//
// A name that is nearly the same is enough evidence. Any other member must be in most of the objects, and must have the field's
// JSON type or begin with the field's name. And the objects must all be of one type, because the field could belong to a rare type of event.
func replacements(field shape.Member, objects []object) (names []string) {
	fitting := map[string]int{}
	for _, o := range objects {
		for name, kind := range o.unknown {
			if isMisspelling(field.Name, name) {
				return []string{name}
			}
			if kind == field.Kind || strings.HasPrefix(normalized(name), normalized(field.Name)) {
				fitting[name]++
			}
		}
	}
	if len(objects) < plan.FewestRecords || mayHaveSeveralShapes(objects) {
		return nil
	}
	for name, n := range fitting {
		meansOther := slices.ContainsFunc(objects[0].of.Members, func(m shape.Member) bool { return isMisspelling(m.Name, name) })
		if 2*n > len(objects) && !meansOther {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// mayHaveSeveralShapes reports whether the objects could be events of different types, each with fields of its own.
func mayHaveSeveralShapes(objects []object) bool {
	first := objects[0]
	if first.eventType == "" {
		return slices.ContainsFunc(objects, func(o object) bool { return o.hasFieldBeyond(first) && first.hasFieldBeyond(o) })
	}
	// The objects name their type. That is harmless only if we have seen that different types have the same fields.
	typesDiffer := slices.ContainsFunc(objects, func(o object) bool { return o.eventType != first.eventType })
	fieldsDiffer := slices.ContainsFunc(objects, func(o object) bool {
		return o.hasFieldBeyond(first) || first.hasFieldBeyond(o) || !maps.Equal(o.unknown, first.unknown)
	})
	isHarmless := typesDiffer && !fieldsDiffer
	return !isHarmless
}

// hasFieldBeyond reports whether o has a required field that the other object lacks.
func (o object) hasFieldBeyond(other object) bool {
	for i, field := range o.of.Members {
		if !field.Optional && o.known[i] && !other.known[i] {
			return true
		}
	}
	return false
}

var separators = strings.NewReplacer("_", "", "-", "", "@", "", "$", "")

func normalized(name string) string { return strings.ToLower(separators.Replace(name)) }

// isMisspelling reports whether two names differ only in their separators, or by one added letter or two swapped ones. A
// replaced letter doesn't count, because names such as "line1" and "line2" or "min_x" and "min_y" are meant to differ.
func isMisspelling(a, b string) bool {
	short, long := normalized(a), normalized(b)
	if len(short) > len(long) {
		short, long = long, short
	}
	const shortestWithTypo = 5
	if short == long || len(long) < shortestWithTypo {
		return short == long
	}
	i := 0
	for i < len(short) && short[i] == long[i] {
		i++
	}
	if len(short) < len(long) {
		addsLetter := long[i] >= 'a' // and not a digit, as in "address2"
		return addsLetter && short[i:] == long[i+1:]
	}
	return i+1 < len(long) && short[i] == long[i+1] && short[i+1] == long[i] && short[i+2:] == long[i+2:]
}
