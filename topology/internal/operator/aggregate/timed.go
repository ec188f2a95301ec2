package aggregate

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/varint"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
	"github.com/leatlog/leat/topology/serde"
)

// Timed is the aggregate of First and Last: a value, and the position of its record.
type Timed[V any] struct {
	Value V
	at    position
}

// position orders records by event time, and breaks ties by turn. This allows two aggregates to be merged without
// knowing which arrived first. Two records share a position only if one task derived both from the same input record
// without writing to a topic in between. Such records always arrive in the right order.
type position struct {
	timestamp int64
	turn      plan.Turn
	// step orders records with the same turn. It is the number that the task would add to the turn's path if it wrote the
	// record to a topic.
	step uint64
}

func (p *position) compare(q *position) int {
	a, b := p.turn, q.turn
	a.Path = ""
	b.Path = ""
	if order := cmp.Or(cmp.Compare(p.timestamp, q.timestamp), a.Compare(&b)); order != 0 {
		return order
	}
	return bytes.Compare(plan.AppendStep([]byte(p.turn.Path), p.step), plan.AppendStep([]byte(q.turn.Path), q.step))
}

// replaces reports whether the record at p supersedes a record that arrived earlier.
func (p *position) replaces(before *position, last bool) bool { return p.compare(before) >= 0 == last }

// keep returns a copy of p that doesn't alias the record's buffers. The common case of a one-byte path doesn't
// allocate.
func (p position) keep() position {
	if path := p.turn.Path; len(path) == 1 {
		p.turn.Path = string([]byte{path[0]})
	} else {
		p.turn.Path = strings.Clone(path)
	}
	return p
}

// Pick returns the functions of an aggregation that keeps the first or the last value by event time.
//
//go:noinline
func Pick[K, V any](last bool) (func(*run.Instance) Step[K, V, Timed[V]], Merger[Timed[V]]) {
	stepIn := func(i *run.Instance) Step[K, V, Timed[V]] {
		return func(a Timed[V], found bool, r *run.Record[K, V]) (Timed[V], error) {
			if at := (position{r.Time.UnixMilli(), i.Stamp.Turn, i.NextStep()}); !found || at.replaces(&a.at, last) {
				return Timed[V]{r.Value, at.keep()}, nil
			}
			return a, nil
		}
	}
	return stepIn, func(a, b Timed[V]) (Timed[V], error) {
		if b.at.replaces(&a.at, last) {
			return b, nil
		}
		return a, nil
	}
}

// TimedSerde is the serde of [Timed].
type TimedSerde[V any] struct{ Values run.Serde[V] }

// Name implements Serde.
func (s TimedSerde[V]) Name() string { return "timed(" + s.Values.Name() + ")" }

// StoredTypes describes the values for the plan.
func (s TimedSerde[V]) StoredTypes() []plan.StoredType { return stores.ValueTypes("values", s.Values) }

// Append implements Serde.
func (s TimedSerde[V]) Append(dst []byte, t Timed[V]) ([]byte, error) {
	return s.Values.Append(t.at.append(dst), t.Value)
}

// Decode implements Serde.
func (s TimedSerde[V]) Decode(src []byte) (t Timed[V], err error) {
	if src, err = t.at.cut(src); err == nil {
		t.Value, err = s.Values.Decode(src)
	}
	return t, err
}

// SameResult reports whether two encoded aggregates have the same value. Their positions may differ even for the same record,
// because a rebuild has fewer sources and outputs than its app.
func (TimedSerde[V]) SameResult(a, b []byte) bool {
	a, errA := new(position).cut(a)
	b, errB := new(position).cut(b)
	return errA == nil && errB == nil && bytes.Equal(a, b)
}

// Rewrite converts the value for a migration.
func (s TimedSerde[V]) Rewrite(encoded []byte, convert plan.Convert) ([]byte, error) {
	value, err := new(position).cut(encoded)
	if err != nil {
		return nil, err
	}
	return stores.RewriteFrom(encoded, len(encoded)-len(value), s.Values, convert)
}

func (p *position) append(dst []byte) []byte {
	t := &p.turn
	dst = varint.Append(dst, p.timestamp, t.Time-p.timestamp, int64(t.Rank), int64(t.Partition), t.Offset, int64(p.step), int64(len(t.Path)))
	return append(dst, t.Path...)
}

func (p *position) cut(src []byte) (rest []byte, err error) {
	in := varint.Reader{Rest: src}
	p.timestamp = in.Int()
	p.turn = plan.Turn{Time: p.timestamp + in.Int(), Rank: int32(in.Int()), Partition: int32(in.Int()), Offset: in.Int()}
	p.step = uint64(in.Int())
	p.turn.Path = string(in.Field())
	if in.Failed {
		return nil, fmt.Errorf("%w: %d bytes are not a value with its time", serde.ErrFormat, len(src))
	}
	return in.Rest, nil
}
