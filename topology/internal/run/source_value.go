package run

import (
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// This file avoids work on the values of source records. Decoding and encoding them is most of what a simple task does.
//
// A source does not decode values that are only counted. It would still notice invalid ones, so it skips them only if noticing
// would stop the task. With a policy that drops invalid records, the counts depend on the check. A pointer is decoded too, because
// it can turn out to be nil, and nulls are not counted.
//
// A repartition or a join stores the bytes of the source record, if the value has reached it unchanged. That needs the consent
// of the serde for each record, see [completeDecoder]. Many programs decode a few fields of large events. Their internal topics
// would grow by all other fields, and keep personal data that the program has left out on purpose.
//
// The topics of the user always get a new encoding. Otherwise their spacing, the order of their fields and the case of their names
// would depend on the producer of the input, and would change when the program gets another operator.
//
// Both decisions depend only on the graph and the record, never on timing or on whether the console observes the task.

// completeDecoder is a serde that can tell whether the bytes of a record may replace a new encoding. Only serde.JSON is one, so any two for
// the same type read each other's bytes.
type completeDecoder[V any] interface {
	// DecodeComplete is Decode, and also reports whether src has nothing that the value lacks.
	DecodeComplete(src []byte) (v V, complete bool, err error)
}

// valueDecoder returns the function with which a source decodes its values. hasEventTime is set if it takes their time from them.
//
//go:noinline
func valueDecoder[V any](s *source, values Serde[V], hasEventTime bool) func([]byte) (V, error) {
	if !hasEventTime && !NullCheck[V]().possible() && s.skipsValues(func(src []byte) (any, error) { return values.Decode(src) }) {
		return func([]byte) (zero V, _ error) { return zero, nil }
	}
	d, ok := values.(completeDecoder[V])
	if !ok {
		return decodeFunc(values, s.blockSize)
	}
	complete := &s.I.complete[s.index]
	return func(src []byte) (v V, err error) {
		v, *complete, err = d.DecodeComplete(src)
		return v, err
	}
}

// skipsValues reports whether the source can leave its values undecoded. If so, the samples of the console use decode.
func (s *source) skipsValues(decode func([]byte) (any, error)) bool {
	g := s.I.Graph
	if s.movesTime != nil || s.Policy.Skip || !onlyCounted(g, s.node) {
		return false
	}
	for _, id := range append(g.Readers(s.node), s.node) {
		if id == s.node || g.Nodes[id].Kind == graph.GroupByKey {
			s.I.probes[id].decode = decode
		}
	}
	return true
}

// onlyCounted reports whether the results of a node go to counts and nowhere else.
func onlyCounted(g *graph.Graph, node int) bool {
	readers := g.Readers(node)
	return len(readers) > 0 && !slices.ContainsFunc(readers, func(id int) bool {
		switch g.Nodes[id].Kind {
		case graph.GroupByKey:
			return !onlyCounted(g, id)
		case graph.Count:
			return slices.ContainsFunc(g.Readers(id), func(reader int) bool { return g.Nodes[reader].Kind == graph.Late })
		}
		return true
	})
}

// sampleValue returns the text of a value that an operator has sent.
func (i *Instance) sampleValue(p *probe, value any) string {
	if p.decode == nil || i.record == nil {
		return plan.Text(value)
	}
	err := func() (err error) {
		defer recoverTo(&err)
		value, err = p.decode(i.record.Value)
		return err
	}()
	if err != nil {
		return plan.Text(i.record.Value)
	}
	return plan.Text(value)
}

// ValueEncoder returns the function that encodes the values that come from a node, for a store or an internal topic.
//
//go:noinline
func ValueEncoder[V any](i *Instance, from int, values Serde[V]) func([]byte, V) ([]byte, error) {
	if _, ok := values.(completeDecoder[V]); !ok || !hasSourceValues(i.Graph, from) {
		return values.Append
	}
	return func(dst []byte, v V) ([]byte, error) {
		if i.again == nil && i.complete[i.source] { // a dead letter can enter behind the source
			return append(dst, i.record.Value...), nil
		}
		return values.Append(dst, v)
	}
}

// hasSourceValues reports whether each result of a node has the value of the source record that the task is processing.
func hasSourceValues(g *graph.Graph, node int) bool {
	n := g.Nodes[node]
	if n.Kind == graph.Source || n.Kind == graph.Repartition {
		return true
	}
	return n.KeepsValues && !slices.ContainsFunc(n.Inputs, func(input int) bool { return !hasSourceValues(g, input) })
}
