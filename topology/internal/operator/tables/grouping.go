package tables

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
	"github.com/leatlog/leat/topology/serde"
)

// Change describes an update to a row of a grouped table: the value to remove from a group, and the value to add. At
// least one of the two is present.
type Change[V any] struct {
	Old, New       V
	HasOld, HasNew bool
}

// ChangeSerde encodes a [Change] for a repartition topic:
//
//	| flags (1) | old value length (4) | old value (n) | new value (n) |
//
// The flags are 1 for an old value, 2 for a new value, and 3 for both. The length is big-endian, and is 0 if there is
// no old value.
type ChangeSerde[V any] struct{ Value run.Serde[V] }

var errChange = errors.New("a change of a grouped table is damaged")

// Name implements Serde.
func (s ChangeSerde[V]) Name() string { return "change(" + s.Value.Name() + ")" }

// Append implements Serde.
func (s ChangeSerde[V]) Append(dst []byte, c Change[V]) (_ []byte, err error) {
	switch {
	case !c.HasOld:
		dst = append(dst, 2, 0, 0, 0, 0)
	case c.HasNew:
		dst, err = stores.AppendSized(append(dst, 3), s.Value, c.Old)
	default:
		dst, err = stores.AppendSized(append(dst, 1), s.Value, c.Old)
	}
	if err != nil || !c.HasNew {
		return dst, err
	}
	return s.Value.Append(dst, c.New)
}

// Decode implements Serde.
func (s ChangeSerde[V]) Decode(src []byte) (c Change[V], err error) {
	if len(src) == 0 || src[0] < 1 || src[0] > 3 {
		return c, fmt.Errorf("%w: invalid flags", errChange)
	}
	c.HasOld = src[0]&1 != 0
	c.HasNew = src[0]&2 != 0
	old, rest, ok := stores.CutSized(src[1:])
	if !ok || (!c.HasOld && len(old) > 0) {
		return c, fmt.Errorf("%w: invalid length of the old value", errChange)
	}
	if c.HasOld {
		c.Old, err = s.Value.Decode(old)
	}
	if c.HasNew && err == nil {
		c.New, err = s.Value.Decode(rest)
	}
	return c, err
}

// contribution is what a row of a table contributes to a group, or nil:
//
//	| key length (4) | key (n) | value (n) |
//
// It stays encoded in the cache. A decoded value could share a map or a slice with an upstream aggregate that is later
// modified in place, and the grouping would then subtract the new value instead of the old one.
type contribution = []byte

func groupOf(c contribution) []byte {
	key, _, _ := stores.CutSized(c)
	return key
}

func (spec *Grouping[K, V, K2, V2]) encode(key K2, value V2) (contribution, error) {
	encoded, err := stores.AppendSized(make([]byte, 0, 64), spec.NewKey, key)
	if err != nil {
		return nil, fmt.Errorf("new key: %w", err)
	}
	encoded, err = spec.NewValue.Append(encoded, value)
	if err != nil {
		return nil, fmt.Errorf("new value: %w", err)
	}
	return encoded, nil
}

func (spec *Grouping[K, V, K2, V2]) decode(c contribution) (key K2, value V2, err error) {
	rawKey, rawValue, ok := stores.CutSized(c)
	if !ok {
		return key, value, fmt.Errorf("%w: the key of the group is truncated", errChange)
	}
	key, err = spec.NewKey.Decode(rawKey)
	if err == nil {
		value, err = spec.NewValue.Decode(rawValue)
	}
	return key, value, err
}

// ContributionValues returns the [plan.Rewriter] for the store of a [Grouping].
//
//go:noinline
func ContributionValues(values run.Format) plan.Rewriter {
	return stores.Editing(func(e *stores.RowEditor) {
		e.Keep(stores.TimestampSize)
		e.KeepSized()
		e.ConvertRest(values)
	})
}

// Grouping describes a table whose rows are grouped by a new key.
type Grouping[K, V, K2, V2 any] struct {
	run.Input[K, V]
	F        func(K, V) (K2, V2)
	NewKey   run.Serde[K2]
	NewValue run.Serde[V2]
}

// Format names the layout of the rows of the store.
func (spec *Grouping[K, V, K2, V2]) Format() string {
	return "contribution(" + spec.NewKey.Name() + "," + spec.NewValue.Name() + ")"
}

// Compile creates the operator, which turns row updates into group updates. It can't skip intermediate updates,
// because a row creates a group even if it belongs to that group only briefly.
func (spec *Grouping[K, V, K2, V2]) Compile(i *run.Instance, n *graph.Node) any {
	next := run.Next[K2, Change[V2]](i, n)
	in := run.NewInlet(i, n, run.Erase(spec.Input))
	out := new(run.Record[K2, Change[V2]])
	rows := stores.NewKeyedTable(i, n, spec.Key, serde.Bytes, stores.Discard)
	nullKey := run.NullCheck[K2]()
	nullValue := run.NullCheck[V2]()
	emit := func(key K2, c Change[V2], r *run.Record[K, V]) error {
		*out = run.Record[K2, Change[V2]]{Key: key, Value: c, Time: r.Time}
		return next.Send(out)
	}
	return run.Sink[K, V](func(r *run.Record[K, V]) error {
		e, err := rows.Entry(r.Key)
		if err != nil {
			return in.Settle(err, r)
		}
		var oldKey, newKey K2
		var change Change[V2]
		var now contribution
		if !in.NoValue(r) {
			newKey, change.New = spec.F(r.Key, r.Value)
			change.HasNew = !run.IsNull(nullKey, newKey) && !run.IsNull(nullValue, change.New)
		}
		if change.HasNew {
			if now, err = spec.encode(newKey, change.New); err != nil {
				return in.Handle(err, r)
			}
		}
		before := rows.Cell(e).Value
		change.HasOld = before != nil
		if change.HasOld {
			oldKey, change.Old, err = spec.decode(before)
			if err != nil {
				return run.Broken(i, n.Name, err)
			}
		}
		rows.Set(e, now, r.Time.UnixMilli())
		if change.HasOld && change.HasNew && bytes.Equal(groupOf(before), groupOf(now)) {
			// Send both values in one record, so that no commit can separate the removal from the addition (KIP-904).
			err = emit(newKey, change, r)
		} else {
			if change.HasOld {
				err = emit(oldKey, Change[V2]{Old: change.Old, HasOld: true}, r)
			}
			if change.HasNew && err == nil {
				err = emit(newKey, Change[V2]{New: change.New, HasNew: true}, r)
			}
		}
		if err != nil {
			return err
		}
		return rows.Cache.Relieve()
	})
}
