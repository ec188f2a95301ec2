package aggregate

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
	"github.com/leatlog/leat/topology/serde"
)

// Ranking keeps the entries with the greatest values. E is topology.KeyValue.
//
// It is also the serde of those entries, which it encodes as a sequence of length-prefixed keys and values.
type Ranking[K, V any, E ~struct {
	Key   K
	Value V
}] struct {
	Key     run.Serde[K]
	Value   run.Serde[V]
	Size    int
	Compare func(a, b V) int
}

// Add returns the ranking with e inserted. It never modifies entries, even on failure.
func (r Ranking[K, V, E]) Add(entries []E, e E) ([]E, error) {
	var failed error
	at, _ := slices.BinarySearchFunc(entries, e, func(x, y E) int {
		a, b := run.Pair[K, V](x), run.Pair[K, V](y)
		if order := r.Compare(b.Value, a.Value); order != 0 {
			return order
		}
		keyA, errA := r.Key.Append(nil, a.Key)
		keyB, errB := r.Key.Append(nil, b.Key)
		failed = cmp.Or(failed, errA, errB)
		return bytes.Compare(keyA, keyB)
	})
	if failed != nil || at >= r.Size {
		return entries, failed
	}
	return slices.Concat(entries[:at], []E{e}, entries[at:min(len(entries), r.Size-1)]), nil
}

// EntrySerde returns the serde of single entries, which are encoded like a ranking with one entry.
func (r Ranking[K, V, E]) EntrySerde() run.Serde[E] { return entrySerde[E]{r} }

// Name implements Serde.
func (r Ranking[K, V, E]) Name() string {
	return "ranking(" + r.Key.Name() + "," + r.Value.Name() + ")"
}

// StoredTypes describes the keys and values for the plan.
func (r Ranking[K, V, E]) StoredTypes() []plan.StoredType {
	return append([]plan.StoredType{stores.KeyType("ranked keys", r.Key)}, stores.ValueTypes("ranked values", r.Value)...)
}

// Append implements Serde.
func (r Ranking[K, V, E]) Append(dst []byte, entries []E) (_ []byte, err error) {
	for _, e := range entries {
		if dst, err = stores.AppendSized(dst, r.Key, run.Pair[K, V](e).Key); err != nil {
			return nil, err
		}
		if dst, err = stores.AppendSized(dst, r.Value, run.Pair[K, V](e).Value); err != nil {
			return nil, err
		}
	}
	return dst, nil
}

// Decode implements Serde.
func (r Ranking[K, V, E]) Decode(src []byte) (entries []E, err error) {
	for len(src) > 0 {
		key, rest, hasKey := stores.CutSized(src)
		value, rest, hasValue := stores.CutSized(rest)
		if !hasKey || !hasValue {
			return nil, fmt.Errorf("%w: %s: truncated entry", serde.ErrFormat, r.Name())
		}
		var e run.Pair[K, V]
		e.Key, err = r.Key.Decode(key)
		if err != nil {
			return nil, err
		}
		e.Value, err = r.Value.Decode(value)
		if err != nil {
			return nil, err
		}
		entries = append(entries, E(e))
		src = rest
	}
	return entries, nil
}

// Rewrite converts the values for a migration.
func (r Ranking[K, V, E]) Rewrite(encoded []byte, convert plan.Convert) ([]byte, error) {
	e := stores.EditRow(encoded, convert)
	for e.HasMore() {
		e.KeepSized()
		e.ConvertSized(r.Value)
	}
	return e.Result()
}

type entrySerde[E any] struct{ list run.Serde[[]E] }

func (s entrySerde[E]) Name() string { return s.list.Name() }

func (s entrySerde[E]) StoredTypes() []plan.StoredType { return stores.ValueTypes("", s.list) }

func (s entrySerde[E]) Append(dst []byte, e E) ([]byte, error) { return s.list.Append(dst, []E{e}) }

func (s entrySerde[E]) Decode(src []byte) (e E, err error) {
	entries, err := s.list.Decode(src)
	if err != nil {
		return e, err
	}
	if len(entries) != 1 {
		return e, fmt.Errorf("%w: %s: got %d entries, want 1", serde.ErrFormat, s.Name(), len(entries))
	}
	return entries[0], nil
}
