package topology

import (
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/serde"
)

// ofValue returns the Record form of a function of the value. It returns nil for nil, which is a
// mistake that the operator reports.
//
//go:noinline
func ofValue[K, V, R any](f func(V) R) func(*Record[K, V]) (R, error) {
	if f == nil {
		return nil
	}
	return func(r *Record[K, V]) (R, error) { return f(r.Value), nil }
}

// ofAggregate is ofValue for a function of an aggregate and the value.
//
//go:noinline
func ofAggregate[K, V, A any](f func(A, V) A) func(A, *Record[K, V]) (A, error) {
	if f == nil {
		return nil
	}
	return func(a A, r *Record[K, V]) (A, error) { return f(a, r.Value), nil }
}

// Map replaces the key and the value of each record.
func Map[K, V, K2, V2 any](s *Stream[K, V], f func(K, V) (K2, V2), opts ...StreamOption) *Stream[K2, V2] {
	return mapRecord(s, "map", f != nil, func(r *Record[K, V]) (K2, V2, error) {
		key, value := f(r.Key, r.Value)
		return key, value, nil
	}, opts)
}

// MapRecord is [Map] for a function of the record that can fail.
func MapRecord[K, V, K2, V2 any](s *Stream[K, V], f func(*Record[K, V]) (K2, V2, error), opts ...StreamOption) *Stream[K2, V2] {
	return mapRecord(s, "map", f != nil, f, opts)
}

func mapRecord[K, V, K2, V2 any](s *Stream[K, V], kind graph.Kind, given bool, f func(*Record[K, V]) (K2, V2, error), opts []StreamOption) *Stream[K2, V2] {
	op := flowOf(s).stateless(graph.Node{Kind: kind, ChangesKey: true}, given, opts)
	return &Stream[K2, V2]{t: s.t, node: op.add(run.Map(inputOf(s, op.policy), f)), key: serdeOf[K2](s.key), value: serdeOf[V2](s.value)}
}

// SelectKey replaces the key of each record by the one that f returns for its value.
func SelectKey[K, V, K2 any](s *Stream[K, V], f func(V) K2, opts ...StreamOption) *Stream[K2, V] {
	return SelectKeyRecord(s, ofValue[K](f), opts...)
}

// SelectKeyRecord is [SelectKey] for a function of the record that can fail.
func SelectKeyRecord[K, V, K2 any](s *Stream[K, V], f func(*Record[K, V]) (K2, error), opts ...StreamOption) *Stream[K2, V] {
	selected := mapRecord(s, "select-key", f != nil, func(r *Record[K, V]) (K2, V, error) {
		key, err := f(r)
		return key, r.Value, err
	}, opts)
	selected.value = s.value
	return selected
}

// MapValues replaces the value of each record. The keys stay, so no repartition is needed.
func MapValues[K, V, V2 any](s *Stream[K, V], f func(V) V2, opts ...StreamOption) *Stream[K, V2] {
	return MapValuesRecord(s, ofValue[K](f), opts...)
}

// MapValuesRecord is [MapValues] for a function of the record that can fail.
func MapValuesRecord[K, V, V2 any](s *Stream[K, V], f func(*Record[K, V]) (V2, error), opts ...StreamOption) *Stream[K, V2] {
	op := flowOf(s).stateless(graph.Node{Kind: "map-values"}, f != nil, opts)
	return &Stream[K, V2]{t: s.t, node: op.add(run.MapValues(inputOf(s, op.policy), f)), key: s.key, value: serdeOf[V2](s.value)}
}

// FlatMap replaces each record by any number of records.
func FlatMap[K, V, K2, V2 any](s *Stream[K, V], f func(K, V) []KeyValue[K2, V2], opts ...StreamOption) *Stream[K2, V2] {
	var ofRecord func(*Record[K, V]) ([]KeyValue[K2, V2], error)
	if f != nil {
		ofRecord = func(r *Record[K, V]) ([]KeyValue[K2, V2], error) { return f(r.Key, r.Value), nil }
	}
	return FlatMapRecord(s, ofRecord, opts...)
}

// FlatMapRecord is [FlatMap] for a function of the record that can fail.
func FlatMapRecord[K, V, K2, V2 any](s *Stream[K, V], f func(*Record[K, V]) ([]KeyValue[K2, V2], error), opts ...StreamOption) *Stream[K2, V2] {
	n := graph.Node{Kind: "flat-map", ChangesKey: true}
	op := flowOf(s).stateless(n, f != nil, opts)
	return &Stream[K2, V2]{t: s.t, node: op.add(run.FlatMap(inputOf(s, op.policy), f)), key: serdeOf[K2](s.key), value: serdeOf[V2](s.value)}
}

// FlatMapValues replaces the value of each record by any number of values with the same key:
//
//	words := topology.FlatMapValues(lines, strings.Fields)
func FlatMapValues[K, V, V2 any](s *Stream[K, V], f func(V) []V2, opts ...StreamOption) *Stream[K, V2] {
	return FlatMapValuesRecord(s, ofValue[K](f), opts...)
}

// FlatMapValuesRecord is [FlatMapValues] for a function of the record that can fail.
func FlatMapValuesRecord[K, V, V2 any](s *Stream[K, V], f func(*Record[K, V]) ([]V2, error), opts ...StreamOption) *Stream[K, V2] {
	op := flowOf(s).stateless(graph.Node{Kind: "flat-map-values"}, f != nil, opts)
	return &Stream[K, V2]{t: s.t, node: op.add(run.FlatMapValues(inputOf(s, op.policy), f)), key: s.key, value: serdeOf[V2](s.value)}
}

// serdeOf returns the serde for results of an operator whose input has the serde input: the same one if the type is the same,
// else the standard one of a basic type, or nil.
//
//go:noinline
func serdeOf[T, In any](input Serde[In]) Serde[T] {
	for _, known := range []any{input, serde.String, serde.Bytes, serde.Bool, serde.Int32, serde.Int64, serde.Uint64, serde.Float64} {
		if s, ok := known.(Serde[T]); ok {
			return s
		}
	}
	return nil
}
