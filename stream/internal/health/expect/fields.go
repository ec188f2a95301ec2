package expect

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/shape"
)

// RecentValues is the number of a topic's values that [Fields] remembers.
const RecentValues = 500

// absentFrom is how many consecutive values must lack a field before it is suspect. If fewer values have been seen,
// all of them must lack it.
const absentFrom = 100

// These constants limit the memory used per value. An object with more than mostMembers members is assumed to be a
// map rather than a struct.
const mostElements, mostMembers = 4, 200

// Fields finds the fields of a struct that are misspelled, or that the producer has renamed.
//
// If a producer renames "amount" to "cents", the decoder leaves the amount zero, and nothing fails. A missing field alone
// proves little, because many producers leave out empty ones. An unknown field proves nothing either, because many structs read
// only a part of a record. So a field is reported only if no recent value has it, and an unknown field has taken its place.
// The topic's earlier values must confirm that: see [history].
type Fields struct {
	root *shape.Object
	// recent holds the JSON objects found in each recent value, oldest value first.
	recent [][]object
	// added counts the values since the last call of Missing.
	added int
	// histories caches what older records showed about each suspected rename, so that they are searched only once.
	histories map[suspect]*history
}

// mostHistories caps Fields.histories, in case a producer keeps inventing field names.
const mostHistories = 10_000

// LookBack reads a bounded number of a topic's values, starting as far back as it can. It delivers each partition's
// values in order.
type LookBack func(each func(partition int, value []byte)) error

// object is a JSON object that was decoded into a struct.
type object struct {
	of *shape.Object
	// known[i] is set if the object contains the struct's ith field. unknown holds the JSON members that match no field.
	known   []bool
	unknown map[string]shape.Kind
	tag
}

// tag says which type of event an object belongs to.
type tag struct {
	// eventType is built from the values of discriminator members such as "type". It is "" if there are none.
	eventType string
	// typeIsRead is set if the program's struct has a field for a discriminator member.
	typeIsRead bool
}

func (o object) hasUnknown(name string) bool {
	_, found := o.unknown[name]
	return found
}

var eventTypeNames = []string{"type", "kind", "event", "eventtype", "eventname", "op", "action"}

func namesEventType(name string) bool { return slices.Contains(eventTypeNames, normalized(name)) }

// NewFields returns the check for a topic whose values are decoded into a struct.
func NewFields(root *shape.Object) *Fields {
	return &Fields{root: root, histories: map[suspect]*history{}}
}

// Add takes the topic's next value. It ignores tombstones, and leaves invalid JSON to the source's error policy.
func (f *Fields) Add(value []byte) {
	if objects := f.decode(value); len(objects) > 0 {
		f.added++
		f.recent = append(f.recent, objects)
		f.recent = slices.Delete(f.recent, 0, max(0, len(f.recent)-RecentValues))
	}
}

func (f *Fields) decode(value []byte) []object {
	var decoded any
	if json.Unmarshal(value, &decoded) != nil {
		return nil
	}
	return objectsIn(decoded, f.root, tag{})
}

// objectsIn returns the objects within a value. They inherit the tag from the objects around them.
func objectsIn(value any, of *shape.Object, t tag) (objects []object) {
	if elements, isArray := value.([]any); isArray {
		for _, element := range elements[:min(len(elements), mostElements)] {
			objects = append(objects, objectsIn(element, of, t)...)
		}
	}
	members, isObject := value.(map[string]any)
	if !isObject || len(members) > mostMembers {
		return objects
	}
	names := slices.Sorted(maps.Keys(members))
	for _, name := range names {
		if text, isText := members[name].(string); isText && namesEventType(name) {
			t.eventType += fmt.Sprintf("%.100q", text)
			t.typeIsRead = t.typeIsRead || of.IndexOf(name) >= 0
		}
	}
	o := object{of: of, known: make([]bool, len(of.Members)), unknown: map[string]shape.Kind{}, tag: t}
	for _, name := range names {
		i := of.IndexOf(name)
		if i < 0 {
			o.unknown[name] = kindOf(members[name])
			continue
		}
		o.known[i] = true
		if inner := of.Members[i].Object; inner != nil {
			objects = append(objects, objectsIn(members[name], inner, t)...)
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

// Findings describes the fields that a topic's records lack.
type Findings struct {
	// Certain has the fields that are misspelled or renamed. Possible has those that may just be optional.
	Certain, Possible []string
}

// Missing describes each field that seems misspelled or renamed. A field counts as missing only if all values added
// since the last call lack it, because those values come from several partitions and we can't tell which is newest.
//
// When Missing first suspects a field, it calls lookBack to check older values. Any error comes from that call.
func (f *Fields) Missing(lookBack LookBack) (found Findings, err error) {
	latest := f.recent[max(0, len(f.recent)-max(f.added, absentFrom)):]
	f.added = 0
	recent := byStruct(latest)
	f.noteReturns(recent)
	suspects := suspectsIn(recent)
	if err := f.lookUp(suspects, recent, lookBack); err != nil {
		return Findings{}, err
	}
	instead := map[string][]string{}
	isCertain := map[string]bool{}
	for _, s := range suspects {
		if f.histories[s].confirms(s, recent[s.of]) {
			field := s.of.Prefix + s.of.Members[s.field].Name
			instead[field] = append(instead[field], fmt.Sprintf("%.100q", s.of.Prefix+s.replacement))
			isCertain[field] = isCertain[field] || f.histories[s].isCertain(s)
		}
	}
	for _, field := range slices.Sorted(maps.Keys(instead)) {
		text := fmt.Sprintf("the program reads the field %q, but none of %d recent records has it; they have %s instead, which the program doesn't read",
			field, len(latest), strings.Join(instead[field], " and "))
		if isCertain[field] {
			found.Certain = append(found.Certain, text)
		} else {
			found.Possible = append(found.Possible, text)
		}
	}
	return found, nil
}

// noteReturns updates the histories of fields that have reappeared. If the replacement is gone, the producer was
// fixed, so the history is dropped and a relapse will be examined afresh. Otherwise the field may simply be so rare
// that the [LookBack] missed it.
func (f *Fields) noteReturns(recent map[*shape.Object][]object) {
	for s, h := range f.histories {
		var hasField, hasReplacement bool
		for _, o := range recent[s.of] {
			hasField = hasField || o.known[s.field]
			hasReplacement = hasReplacement || o.hasUnknown(s.replacement)
			h.noteField(s, o)
		}
		if hasField && !hasReplacement {
			delete(f.histories, s)
		}
	}
}

// lookUp builds a history for each new suspect, in a single pass over the topic's older values.
func (f *Fields) lookUp(suspects []suspect, recent map[*shape.Object][]object, lookBack LookBack) error {
	if len(f.histories) > len(suspects)+mostHistories {
		clear(f.histories)
	}
	added := map[suspect]*history{}
	for _, s := range suspects {
		if f.histories[s] == nil {
			added[s] = &history{eventTypes: eventTypesWith(s.replacement, recent[s.of]), stretches: map[int]stretch{}}
		}
	}
	if len(added) == 0 {
		return nil
	}
	err := lookBack(func(partition int, value []byte) {
		for _, o := range f.decode(value) {
			for s, h := range added {
				if s.of == o.of {
					h.add(s, partition, o)
				}
			}
		}
	})
	if err != nil {
		return err
	}
	maps.Copy(f.histories, added)
	return nil
}

func suspectsIn(recent map[*shape.Object][]object) (suspects []suspect) {
	for of, objects := range recent {
		for i, field := range of.Members {
			if field.Optional || slices.ContainsFunc(objects, func(o object) bool { return o.known[i] }) {
				continue
			}
			for _, name := range replacements(field, objects) {
				suspects = append(suspects, suspect{of: of, field: i, replacement: name})
			}
		}
	}
	return suspects
}

// replacements returns the unknown JSON members that may be a missing field's new name.
//
// A member qualifies if its name is nearly the same as the field's. Otherwise it must meet two conditions:
//
//   - It appears in most objects of the event types that use it.
//   - It has the field's JSON type, or its name starts with the field's name.
func replacements(field shape.Member, objects []object) (names []string) {
	fitting := map[string]int{}
	perType := map[string]int{}
	for _, o := range objects {
		perType[o.eventType]++
		for name, kind := range o.unknown {
			if isMisspelling(field.Name, name) {
				return []string{name}
			}
			if kind == field.Kind || strings.HasPrefix(normalized(name), normalized(field.Name)) {
				fitting[name]++
			}
		}
	}
	for name, n := range fitting {
		peers := 0
		for eventType := range eventTypesWith(name, objects) {
			peers += perType[eventType]
		}
		meansOther := slices.ContainsFunc(objects[0].of.Members, func(m shape.Member) bool { return isMisspelling(m.Name, name) })
		isOnlyTag := namesEventType(name) && !namesEventType(field.Name)
		if peers >= plan.FewestRecords && 2*n > peers && !meansOther && !isOnlyTag {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// eventTypesWith returns the event types of the objects that have an unknown member.
func eventTypesWith(name string, objects []object) map[string]bool {
	types := map[string]bool{}
	for _, o := range objects {
		if o.hasUnknown(name) {
			types[o.eventType] = true
		}
	}
	return types
}

// mayHaveSeveralShapes reports whether the objects could be events of different types, each with fields of its own.
func mayHaveSeveralShapes(objects []object) bool {
	first := objects[0]
	if first.eventType == "" {
		return slices.ContainsFunc(objects, func(o object) bool { return o.hasFieldBeyond(first) && first.hasFieldBeyond(o) })
	}
	typesDiffer := slices.ContainsFunc(objects, func(o object) bool { return o.eventType != first.eventType })
	if !typesDiffer { // only one type was seen, but a program that reads the type probably expects more
		return first.typeIsRead
	}
	return slices.ContainsFunc(objects, func(o object) bool {
		return o.hasFieldBeyond(first) || first.hasFieldBeyond(o) || !maps.Equal(o.unknown, first.unknown)
	})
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

// isSameWord reports whether two names differ only in their separators or by a doubled letter. Other near misses can be
// different words, such as "count" and "county", or "trial" and "trail".
func isSameWord(a, b string) bool {
	undoubled := func(name string) string { return string(slices.Compact([]rune(normalized(name)))) }
	return isMisspelling(a, b) && undoubled(a) == undoubled(b)
}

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
		addsLetter := long[i] >= 'a' // an added digit, as in "address2", isn't a typo
		return addsLetter && short[i:] == long[i+1:]
	}
	return i+1 < len(long) && short[i] == long[i+1] && short[i+1] == long[i] && short[i+2:] == long[i+2:]
}
