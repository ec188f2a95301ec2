package run

import (
	"encoding"
	"encoding/json/v2"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// This file avoids work on the values of source records. Decoding and encoding them is most of what a simple task does.
//
// A source does not decode values that are only counted. Decoding is also what finds invalid values. If the policy drops those, the
// counts depend on it, so the source then decodes them after all. A pointer is decoded too, because
// it can turn out to be nil, and nulls are not counted.
//
// A repartition or a join stores the bytes of the source record, if a JSON struct has reached it unchanged. But many programs decode
// only a few fields of large events, and their internal topics would grow by all the others. So the operator encodes a value
// from time to time, and stores the bytes of the source only while they are not longer than that.
//
// The topics of the user always get a new encoding. Otherwise their spacing, the order of their fields and the case of their names
// would depend on the producer of the input, and would change when the program gets another operator.
//
// No result depends on these decisions, except that an invalid value which is only counted does not stop the task.

// valueDecoder returns the function with which a source decodes its values. hasEventTime is set if it takes their time from them.
//
//go:noinline
func valueDecoder[V any](s *source, values Serde[V], hasEventTime bool) func([]byte) (V, error) {
	if !hasEventTime && !NullCheck[V]().Possible() && s.skipsValues(func(src []byte) (any, error) { return values.Decode(src) }) {
		return func([]byte) (zero V, _ error) { return zero, nil }
	}
	return decodeFunc(values, s.blockSize)
}

// skipsValues reports whether the source can leave its values undecoded. If so, the samples of the console use decode.
func (s *source) skipsValues(decode func([]byte) (any, error)) bool {
	g := s.I.Graph
	if s.movesTime != nil || s.Policy.Skip || !onlyCounted(g, s.node) {
		return false
	}
	for _, id := range append(g.Readers(s.node), s.node) {
		if n := s.I.nodes.byID[id]; n.Store == nil {
			n.decode = decode
		}
	}
	return true
}

// onlyCounted reports whether the results of a node end in stores of operators that ignore values, and go nowhere else.
func onlyCounted(g *graph.Graph, node int) bool {
	readers := g.Readers(node)
	return len(readers) > 0 && !slices.ContainsFunc(readers, func(id int) bool {
		switch n := g.Nodes[id]; {
		case !n.IgnoresValues:
			return true
		case n.Store == nil:
			return !onlyCounted(g, id)
		}
		return slices.ContainsFunc(g.Readers(id), func(reader int) bool { return g.Nodes[reader].Role == prop.LateOutput })
	})
}

const (
	// compareEvery is the number of values after which [ValueEncoder] compares an encoding with the bytes of the source again.
	compareEvery = 64
	// largestCopy is far below the size that any topic accepts. So a large field that the program ignores cannot make a record fail.
	largestCopy = 8 << 10
)

// ValueEncoder returns the function that encodes the values that come from a node, for a store or an internal topic. Only a struct
// counts as unchanged: an assignment in a user function does not change it, but it changes a map or the target of a pointer.
//
//go:noinline
func ValueEncoder[V any](i *Instance, from int, values Serde[V]) func([]byte, V) ([]byte, error) {
	t := reflect.TypeFor[V]()
	format := values.Name()
	if t.Kind() != reflect.Struct || !strings.HasPrefix(format, "json(") || !hasSourceValues(i, from, format) || decodesItself(t, map[reflect.Type]bool{}) {
		return values.Append
	}
	copies := 0 // how many of the next values need no encoding
	return func(dst []byte, v V) ([]byte, error) {
		if i.Redrive != nil || len(i.record.Value) > largestCopy { // a dead letter can enter behind the source
			return values.Append(dst, v)
		}
		if copies > 0 {
			copies--
			return append(dst, i.record.Value...), nil
		}
		extended, err := values.Append(dst, v)
		if err == nil && len(i.record.Value) <= len(extended)-len(dst) {
			copies = compareEvery - 1
		}
		return extended, err
	}
}

// decodesItself reports whether a part of a type, other than a time, has its own method for decoding. That method may fill in a new id
// for a missing one, and then the same bytes give another value the second time.
func decodesItself(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] || t == reflect.TypeFor[time.Time]() {
		return false
	}
	seen[t] = true
	for _, decoder := range []reflect.Type{reflect.TypeFor[json.Unmarshaler](), reflect.TypeFor[json.UnmarshalerFrom](), reflect.TypeFor[encoding.TextUnmarshaler]()} {
		if reflect.PointerTo(t).Implements(decoder) {
			return true
		}
	}
	switch t.Kind() {
	case reflect.Struct:
		for field := range t.Fields() {
			if decodesItself(field.Type, seen) {
				return true
			}
		}
	case reflect.Map:
		return decodesItself(t.Key(), seen) || decodesItself(t.Elem(), seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return decodesItself(t.Elem(), seen)
	}
	return false
}

// hasSourceValues reports whether each result of a node has the value of the source record that the task is processing, and
// whether that record was encoded in the given format.
func hasSourceValues(i *Instance, node int, format string) bool {
	n := i.Graph.Nodes[node]
	if n.Role == prop.Source || n.Role == prop.Repartition {
		topic := i.code[n.Origin].Topic
		return topic.ValueFormat == format && !topic.unpacks
	}
	return n.KeepsValues && !slices.ContainsFunc(n.Inputs, func(input int) bool { return !hasSourceValues(i, input, format) })
}
