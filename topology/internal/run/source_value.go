package run

import (
	"encoding"
	"encoding/json/v2"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/topology/internal/graph"
)

// This file avoids decoding and re-encoding source values, which is most of the work in a simple task.
//
// A source doesn't decode values that are only counted. There are two exceptions. If the error policy drops invalid
// values, the counts depend on decoding. And a pointer must be decoded because it may turn out to be nil, and nulls
// aren't counted.
//
// If a JSON struct reaches a repartition or a join unchanged, the operator stores the source record's bytes. But many
// programs decode only a few fields of large events, and copying would bloat their internal topics. So the operator
// occasionally encodes a value for comparison, and copies the source bytes only while they are no longer than that
// encoding.
//
// Values for the user's own topics are always re-encoded. Otherwise whitespace, field order and capitalization would
// depend on the input's producer, and would change when an operator is added.
//
// None of this affects results, except that an invalid value that is only counted doesn't stop the task.

// valueDecoder returns the source's function for decoding values.
func (s *source) valueDecoder(input *AnyInput, blockSize int) fieldDecoder {
	t := input.Records
	decodeSample := func(src []byte) (any, error) {
		r := t.newRecord()
		err := input.value.decode(t.value.in(r), src)
		return t.value.copyOf(r), err
	}
	if s.decoder.eventTime == nil && !t.value.nullable && s.skipsValues(decodeSample) {
		return func(AnyField, []byte) error { return nil } // the value stays zero
	}
	return input.value.taskDecoder(blockSize)
}

// skipsValues reports whether the source can skip decoding values. If so, it saves decode for the console's samples.
func (s *source) skipsValues(decode func([]byte) (any, error)) bool {
	g := s.I.Graph
	if s.decoder.movesTime != nil || s.Policy.Skip || !s.I.Paths.onlyCounted(s.node) {
		return false
	}
	for _, id := range append(g.Readers(s.node), s.node) {
		if n := s.I.nodes.byID[id]; n.Store == nil {
			n.decode = decode
		}
	}
	return true
}

// onlyCounted returns a function that reports whether a node's results go only to operators that ignore values, such as Count.
func onlyCounted(g *graph.Graph) func(id int) bool {
	return walk.Memo(func(node int, onlyCounted func(int) bool) bool {
		readers := g.Readers(node)
		return len(readers) > 0 && !slices.ContainsFunc(readers, func(id int) bool {
			switch n := g.Nodes[id]; {
			case !n.IgnoresValues:
				return true
			case n.Store == nil:
				return !onlyCounted(id)
			}
			return slices.ContainsFunc(g.Readers(id), func(reader int) bool { return g.Nodes[reader].Role == prop.LateOutput })
		})
	})
}

const (
	// compareEvery is how often, in values, [Inlet.ValueEncoder] compares the source bytes with a fresh encoding.
	compareEvery = 64
	// largestCopy is the largest source value that is copied verbatim. It is far below any topic's size limit, so a large
	// field that the program ignores can't make a record fail.
	largestCopy = 8 << 10
)

// ValueEncoder returns a function that encodes the inlet's values for a store or an internal topic, reusing the source
// bytes where possible. from is the node that sends the values. Only structs qualify, because user functions receive a
// copy of a struct, but could modify a map or a pointer's target.
func (in *Inlet) ValueEncoder(from int) func(dst []byte, value AnyField) ([]byte, error) {
	i := in.I
	t := in.records.value.goType
	format := in.value.format.Name()
	if t.Kind() != reflect.Struct || !strings.HasPrefix(format, "json(") || !i.Paths.hasSourceValues(valuesOf{from, format}) || decodesItself(t) {
		return in.value.append
	}
	copies := 0 // how many more values to copy before comparing again
	return func(dst []byte, v AnyField) ([]byte, error) {
		if i.Redrive != nil || len(i.record.Value) > largestCopy { // in a redrive, i.record may not hold this value
			return in.value.append(dst, v)
		}
		if copies > 0 {
			copies--
			return append(dst, i.record.Value...), nil
		}
		extended, err := in.value.append(dst, v)
		if err == nil && len(i.record.Value) <= len(extended)-len(dst) {
			copies = compareEvery - 1
		}
		return extended, err
	}
}

// decodesItself reports whether any part of a type, other than a time.Time, has a custom unmarshaler. Such a method
// might generate a missing ID, so decoding the same bytes twice could give different values.
func decodesItself(t reflect.Type) bool {
	decoders := []reflect.Type{reflect.TypeFor[json.Unmarshaler](), reflect.TypeFor[json.UnmarshalerFrom](), reflect.TypeFor[encoding.TextUnmarshaler]()}
	return slices.ContainsFunc(PartsOf(t), func(part reflect.Type) bool {
		return part != timeType && slices.ContainsFunc(decoders, reflect.PointerTo(part).Implements)
	})
}

// valuesOf stands for a node's values in some format.
type valuesOf struct {
	node   int
	format string
}

// hasSourceValues returns a function that reports whether a node always emits the current source record's value unchanged, and
// whether the source uses the given format.
func hasSourceValues(g *graph.Graph, code []Code) func(valuesOf) bool {
	return walk.Memo(func(v valuesOf, areFromSource func(valuesOf) bool) bool {
		n := g.Nodes[v.node]
		if n.ReadsTopic() {
			topic := code[n.Origin].Topic
			return topic.ValueFormat == v.format && !topic.input.Unpacks()
		}
		return n.KeepsValues && !slices.ContainsFunc(n.Inputs, func(input int) bool { return !areFromSource(valuesOf{input, v.format}) })
	})
}

var timeType = reflect.TypeFor[time.Time]()

// PartsOf returns t and the types of everything that can be reached from a t. A time.Time has no parts, because its location
// never changes.
func PartsOf(t reflect.Type) []reflect.Type {
	return walk.From([]reflect.Type{t}, func(t reflect.Type) (parts []reflect.Type) {
		switch kind := t.Kind(); {
		case kind == reflect.Struct && t != timeType:
			for field := range t.Fields() {
				parts = append(parts, field.Type)
			}
		case kind == reflect.Map:
			return []reflect.Type{t.Key(), t.Elem()}
		case kind == reflect.Pointer, kind == reflect.Slice, kind == reflect.Array:
			return []reflect.Type{t.Elem()}
		}
		return parts
	})
}
