package join

import (
	"bytes"
	"fmt"

	"github.com/leatlog/leat/internal/app/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
	"github.com/leatlog/leat/topology/serde"
)

// ForeignJoin describes a join of table A with table B by a foreign key in the rows of A (KIP-213). It has
// three operators. Rows subscribes each row of A to its foreign key, through a topic. Subscribers answers with
// the row of B, now and at each change, through another topic. Result joins the answer with the row of A.
type ForeignJoin[K, A, FK, B, R any] struct {
	Policy run.Policy
	// Name is the name of the join. A and B are the nodes of the tables, and Node is the node of Result.
	Name       string
	A, B, Node int
	Key        run.Serde[K]
	Foreign    run.Serde[FK]
	Value      run.Serde[B]
	ForeignKey func(A) FK
	// Left keeps the rows of A without a row of B.
	Left bool
	F    func(a A, b B, found bool) R
}

// Subscriptions returns the code of the topic between Rows and Subscribers.
func (spec *ForeignJoin[K, A, FK, B, R]) Subscriptions() run.Code {
	return run.Code{Compile: run.Forward[FK, subscription](), Topic: run.NewTopic(run.Input[FK, subscription]{Policy: spec.Policy, Key: spec.Foreign, Value: subscriptionSerde{}}, nil)}
}

// Responses returns the code of the topic between Subscribers and Result.
func (spec *ForeignJoin[K, A, FK, B, R]) Responses() run.Code {
	var responses run.Serde[foreignRow[B]]
	if spec.Value != nil {
		responses = foreignRowSerde[B]{spec.Value}
	}
	return run.Code{Compile: run.Forward[K, foreignRow[B]](), Topic: run.NewTopic(run.Input[K, foreignRow[B]]{Policy: spec.Policy, Key: spec.Key, Value: responses}, nil)}
}

// foreignResult is the result in the task of the rows of A.
type foreignResult[K, A, FK, B, R any] struct {
	*ForeignJoin[K, A, FK, B, R]
	i       *run.Instance
	rows    *stores.KeyedTable[K, *foreignRow[B]] // set by Rows, which is compiled later
	updates *stores.Updates[K, R]
	null    run.Nulls[FK]
	raw     []byte
}

// Result creates the operator that joins a row of A with the answer for its foreign key.
func (spec *ForeignJoin[K, A, FK, B, R]) Result(i *run.Instance, n *graph.Node) any {
	result := &foreignResult[K, A, FK, B, R]{ForeignJoin: spec, i: i, updates: stores.NewUpdates[K, R](i, n), null: run.NullCheck[FK]()}
	i.Tables[n.ID] = result
	in := run.NewInlet(i, n, run.Input[K, foreignRow[B]]{Policy: spec.Policy, Key: spec.Key})
	return run.Sink[K, foreignRow[B]](func(r *run.Record[K, foreignRow[B]]) error {
		i.Stamp = i.Time.Unordered() // as for changes of A, so that sorting cannot swap the two
		a, err := lookUp[K, A](i, spec.A, r.Key)
		if err != nil {
			return run.Broken(i, spec.Name, err)
		}
		e, err := result.rows.Entry(r.Key)
		if err != nil {
			return in.Settle(err, r)
		}
		stored := result.rows.Cell(e).Value
		if stored == nil || !bytes.Equal(stored.foreignKey, r.Value.foreignKey) {
			return nil // the row has another foreign key by now
		}
		row := *stored
		row.pending, row.found, row.value = false, r.Value.found, r.Value.value
		if matches, err := result.matches(a, &row); err != nil || !matches { // the change of the row has not arrived yet
			result.rows.Set(e, &row, r.Time.UnixMilli())
			return nil
		}
		return result.show(e, a.value, row, r.Time.UnixMilli())
	})
}

// show emits the result of a row, or its removal.
func (result *foreignResult[K, A, FK, B, R]) show(e *stores.Entry, a A, row foreignRow[B], timestamp int64) error {
	var value R
	found := row.found || result.Left
	if found {
		value = result.F(a, row.value, row.found)
	}
	removed := row.shown && !found
	row.shown = found
	result.rows.Set(e, &row, timestamp)
	return result.updates.Emit(result.rows.Cell(e).Key, timestamp, value, found, removed)
}

// matches reports whether a row of A still has the foreign key that is stored for it.
func (result *foreignResult[K, A, FK, B, R]) matches(a tableValue[A], row *foreignRow[B]) (bool, error) {
	if !a.found {
		return false, nil
	}
	raw, err := result.rawForeignKey(a.value)
	return (raw == nil) == (row.foreignKey == nil) && bytes.Equal(raw, row.foreignKey), err
}

// rawForeignKey returns the bytes of the foreign key of a row, or nil if it has none. They are valid until the
// next call.
func (result *foreignResult[K, A, FK, B, R]) rawForeignKey(a A) ([]byte, error) {
	foreign := result.ForeignKey(a)
	if result.null.IsNull(foreign) {
		return nil, nil
	}
	raw, err := result.Foreign.Append(result.raw[:0], foreign)
	if err != nil {
		return nil, fmt.Errorf("foreign key: %w", err)
	}
	result.raw = raw
	return run.NotNil(raw), nil
}

// Lookup implements [stores.Lookup].
func (result *foreignResult[K, A, FK, B, R]) Lookup(key K, _ int64) (value R, found bool, err error) {
	a, err := lookUp[K, A](result.i, result.A, key)
	if err != nil {
		return value, false, err
	}
	e, err := result.rows.Entry(key)
	if err != nil {
		return value, false, err
	}
	row := result.rows.Cell(e).Value
	if row == nil || row.pending || !row.found && !result.Left {
		return value, false, nil
	}
	if matches, err := result.matches(a, row); err != nil {
		return value, false, run.RecordError{Err: err}
	} else if !matches {
		return value, false, nil
	}
	return result.F(a.value, row.value, row.found), true, nil
}

// Rows creates the operator that subscribes the rows of A to their foreign keys.
func (spec *ForeignJoin[K, A, FK, B, R]) Rows(i *run.Instance, n *graph.Node) any {
	subscribe, out := run.Next[FK, subscription](i, n), new(run.Record[FK, subscription])
	result := i.Tables[spec.Node].(*foreignResult[K, A, FK, B, R])
	rows := stores.NewKeyedTable(i, n, spec.Key, serde.Pointer[foreignRow[B]](foreignRowSerde[B]{spec.Value}), stores.Discard)
	result.rows = rows
	in := run.NewInlet(i, n, run.Input[K, A]{Policy: spec.Policy, Key: spec.Key})
	tell := func(raw []byte, e *stores.Entry, subscribed bool, timestamp int64) error {
		foreign, err := spec.Foreign.Decode(raw)
		if err != nil {
			return run.Broken(i, n.Name, err)
		}
		*out = run.Record[FK, subscription]{Key: foreign, Value: subscription{[]byte(e.Raw), subscribed}, Time: run.At(timestamp)}
		return subscribe.Send(out)
	}
	return run.Sink[K, A](func(r *run.Record[K, A]) error {
		e, err := rows.Entry(r.Key)
		if err != nil {
			return in.Settle(err, r)
		}
		var before foreignRow[B]
		stored := rows.Cell(e).Value
		if stored != nil {
			before = *stored
		}
		removed := in.NoValue(r)
		var raw []byte
		if !removed {
			if raw, err = result.rawForeignKey(r.Value); err != nil {
				return in.Handle(err, r)
			}
		}
		if stored != nil && raw != nil && bytes.Equal(raw, before.foreignKey) {
			if before.pending {
				return nil // the answer will show the change
			}
			return result.show(e, r.Value, before, r.Time.UnixMilli())
		}
		if before.foreignKey != nil {
			if err := tell(before.foreignKey, e, false, r.Time.UnixMilli()); err != nil {
				return err
			}
		}
		var none R
		switch {
		case removed:
			rows.Cache.Remove(e, r.Time.UnixMilli())
			err = result.updates.Emit(r.Key, r.Time.UnixMilli(), none, false, before.shown)
		case raw == nil:
			err = result.show(e, r.Value, foreignRow[B]{shown: before.shown}, r.Time.UnixMilli())
		default:
			row := &foreignRow[B]{foreignKey: bytes.Clone(raw), pending: true, shown: before.shown}
			rows.Set(e, row, r.Time.UnixMilli())
			err = tell(row.foreignKey, e, true, r.Time.UnixMilli())
		}
		if err != nil {
			return err
		}
		return rows.Cache.Relieve()
	})
}

// Subscribers creates the operator that answers subscriptions, in the task of table B.
func (spec *ForeignJoin[K, A, FK, B, R]) Subscribers(i *run.Instance, n *graph.Node) any {
	next, out, store := run.Next[K, foreignRow[B]](i, n), new(run.Record[K, foreignRow[B]]), i.Ctx.Store(n.Store.Name)
	subscriptions := run.NewInlet(i, n, run.Input[FK, subscription]{Policy: spec.Policy, Key: spec.Foreign, Value: subscriptionSerde{}})
	changes := run.NewInlet(i, n, run.Input[FK, B]{Policy: spec.Policy, Key: spec.Foreign, Value: spec.Value})
	// prefix is the length and the bytes of a foreign key. The keys of its subscribers follow in the store.
	var prefix []byte
	setPrefix := func(key FK) (err error) {
		prefix, err = stores.AppendSized(prefix[:0], spec.Foreign, key)
		return err
	}
	answer := func(row []byte, b tableValue[B], timestamp int64) error {
		key, err := spec.Key.Decode(row)
		if err != nil {
			return run.Broken(i, n.Name, err)
		}
		*out = run.Record[K, foreignRow[B]]{Key: key, Value: foreignRow[B]{foreignKey: prefix[4:], value: b.value, found: b.found}, Time: run.At(timestamp)}
		return next.Send(out)
	}
	return run.Ports{
		run.Sink[FK, subscription](func(r *run.Record[FK, subscription]) error {
			b, err := lookUp[FK, B](i, spec.B, r.Key)
			if err != nil {
				return run.Broken(i, n.Name, err)
			}
			if err := setPrefix(r.Key); err != nil {
				return subscriptions.Handle(err, r)
			}
			key := append(prefix, r.Value.row...)
			prefix = key[:len(prefix)] // append may have moved it
			if !r.Value.subscribed {
				return run.Broken(i, n.Name, store.Delete(key, r.Time.UnixMilli()))
			}
			if err := store.Put(key, subscribedValue, r.Time.UnixMilli()); err != nil {
				return run.Broken(i, n.Name, err)
			}
			return answer(r.Value.row, b, r.Time.UnixMilli())
		}),
		run.Sink[FK, B](func(r *run.Record[FK, B]) error {
			if err := setPrefix(r.Key); err != nil {
				return changes.Handle(err, r)
			}
			b := tableValue[B]{r.Value, !changes.NoValue(r)}
			return stores.EachRow(i, n.Name, store, prefix, statekey.PrefixEnd(prefix), func(key, _ []byte) error {
				return answer(key[len(prefix):], b, r.Time.UnixMilli())
			})
		}),
	}
}

// subscribedValue is the value of all rows in the store of subscriptions.
var subscribedValue = []byte{1}
