package run

import (
	"bytes"
	"fmt"

	"github.com/leatlog/leat/internal/app/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/serde"
)

// ForeignJoin describes a join of table A with table B by a foreign key in the rows of A (KIP-213). It has
// three operators. Rows subscribes each row of A to its foreign key, through a topic. Subscribers answers with
// the row of B, now and at each change, through another topic. Result joins the answer with the row of A.
type ForeignJoin[K, A, FK, B, R any] struct {
	Policy Policy
	// Name is the name of the join. A and B are the nodes of the tables, and Node is the node of Result.
	Name       string
	A, B, Node int
	Key        Serde[K]
	Foreign    Serde[FK]
	Value      Serde[B]
	ForeignKey func(K, A) FK
	// Left keeps the rows of A without a row of B.
	Left bool
	F    func(a A, b B, found bool) R
}

// Subscriptions returns the code of the topic between Rows and Subscribers.
func (spec *ForeignJoin[K, A, FK, B, R]) Subscriptions() Code {
	return Code{Compile: Forward[FK, subscription](), Topic: NewTopic(Input[FK, subscription]{spec.Policy, spec.Foreign, subscriptionSerde{}}, nil)}
}

// Responses returns the code of the topic between Subscribers and Result.
func (spec *ForeignJoin[K, A, FK, B, R]) Responses() Code {
	var responses Serde[foreignRow[B]]
	if spec.Value != nil {
		responses = foreignRowSerde[B]{spec.Value}
	}
	return Code{Compile: Forward[K, foreignRow[B]](), Topic: NewTopic(Input[K, foreignRow[B]]{spec.Policy, spec.Key, responses}, nil)}
}

// foreignResult is the result in the task of the rows of A.
type foreignResult[K, A, FK, B, R any] struct {
	*ForeignJoin[K, A, FK, B, R]
	i       *Instance
	rows    *table[K, *foreignRow[B]] // set by Rows, which is compiled later
	updates *updates[K, R]
	null    nulls[FK]
	raw     []byte
}

// Result creates the operator that joins a row of A with the answer for its foreign key.
func (spec *ForeignJoin[K, A, FK, B, R]) Result(i *Instance, n *graph.Node) any {
	result := &foreignResult[K, A, FK, B, R]{ForeignJoin: spec, i: i, updates: newUpdates[K, R](i, n), null: nullCheck[FK]()}
	i.tables[n.ID] = result
	in := newInput(i, n, Input[K, foreignRow[B]]{Policy: spec.Policy, Key: spec.Key})
	return sink[K, foreignRow[B]](func(r *Record[K, foreignRow[B]]) error {
		a, err := lookUp[K, A](i, spec.A, r.Key)
		if err != nil {
			return broken(i, spec.Name, err)
		}
		e, err := result.rows.entry(r.Key)
		if err != nil {
			return in.settle(err, r)
		}
		stored := result.rows.cell(e).value
		if stored == nil || !bytes.Equal(stored.foreignKey, r.Value.foreignKey) {
			return nil // the row has another foreign key by now
		}
		row := *stored
		row.pending, row.found, row.value = false, r.Value.found, r.Value.value
		if matches, err := result.matches(r.Key, a, &row); err != nil || !matches { // the change of the row has not arrived yet
			result.rows.set(e, &row, r.Timestamp)
			return nil
		}
		return result.show(e, a.value, row, r.Timestamp)
	})
}

// show emits the result of a row, or its removal.
func (result *foreignResult[K, A, FK, B, R]) show(e *entry, a A, row foreignRow[B], timestamp int64) error {
	var value R
	found := row.found || result.Left
	if found {
		value = result.F(a, row.value, row.found)
	}
	removed := row.shown && !found
	row.shown = found
	result.rows.set(e, &row, timestamp)
	return result.updates.emit(result.rows.cell(e).key, timestamp, value, found, removed)
}

// matches reports whether a row of A still has the foreign key that is stored for it.
func (result *foreignResult[K, A, FK, B, R]) matches(key K, a tableValue[A], row *foreignRow[B]) (bool, error) {
	if !a.found {
		return false, nil
	}
	raw, err := result.rawForeignKey(key, a.value)
	return (raw == nil) == (row.foreignKey == nil) && bytes.Equal(raw, row.foreignKey), err
}

// rawForeignKey returns the bytes of the foreign key of a row, or nil if it has none. They are valid until the
// next call.
func (result *foreignResult[K, A, FK, B, R]) rawForeignKey(key K, a A) ([]byte, error) {
	foreign := result.ForeignKey(key, a)
	if result.null.isNull(foreign) {
		return nil, nil
	}
	raw, err := result.Foreign.Append(result.raw[:0], foreign)
	if err != nil {
		return nil, fmt.Errorf("foreign key: %w", err)
	}
	result.raw = raw
	return notNil(raw), nil
}

// lookup implements [lookup].
func (result *foreignResult[K, A, FK, B, R]) lookup(key K, _ int64) (value R, found bool, err error) {
	a, err := lookUp[K, A](result.i, result.A, key)
	if err != nil {
		return value, false, err
	}
	e, err := result.rows.entry(key)
	if err != nil {
		return value, false, err
	}
	row := result.rows.cell(e).value
	if row == nil || row.pending || !row.found && !result.Left {
		return value, false, nil
	}
	if matches, err := result.matches(key, a, row); err != nil {
		return value, false, recordError{err}
	} else if !matches {
		return value, false, nil
	}
	return result.F(a.value, row.value, row.found), true, nil
}

// Rows creates the operator that subscribes the rows of A to their foreign keys.
func (spec *ForeignJoin[K, A, FK, B, R]) Rows(i *Instance, n *graph.Node) any {
	subscribe, out := next[FK, subscription](i, n), new(Record[FK, subscription])
	result := i.tables[spec.Node].(*foreignResult[K, A, FK, B, R])
	rows := newTable(i, n, spec.Key, serde.Pointer[foreignRow[B]](foreignRowSerde[B]{spec.Value}), discard)
	result.rows = rows
	in := newInput(i, n, Input[K, A]{Policy: spec.Policy, Key: spec.Key})
	tell := func(raw []byte, e *entry, subscribed bool, timestamp int64) error {
		foreign, err := spec.Foreign.Decode(raw)
		if err != nil {
			return broken(i, n.Name, err)
		}
		*out = Record[FK, subscription]{Key: foreign, Value: subscription{[]byte(e.raw), subscribed}, Timestamp: timestamp}
		return subscribe.send(out)
	}
	return sink[K, A](func(r *Record[K, A]) error {
		e, err := rows.entry(r.Key)
		if err != nil {
			return in.settle(err, r)
		}
		var before foreignRow[B]
		stored := rows.cell(e).value
		if stored != nil {
			before = *stored
		}
		removed := in.noValue(r)
		var raw []byte
		if !removed {
			if raw, err = result.rawForeignKey(r.Key, r.Value); err != nil {
				return in.handle(err, r)
			}
		}
		if stored != nil && raw != nil && bytes.Equal(raw, before.foreignKey) {
			if before.pending {
				return nil // the answer will show the change
			}
			return result.show(e, r.Value, before, r.Timestamp)
		}
		if before.foreignKey != nil {
			if err := tell(before.foreignKey, e, false, r.Timestamp); err != nil {
				return err
			}
		}
		var none R
		switch {
		case removed:
			rows.cache.remove(e, r.Timestamp)
			err = result.updates.emit(r.Key, r.Timestamp, none, false, before.shown)
		case raw == nil:
			err = result.show(e, r.Value, foreignRow[B]{shown: before.shown}, r.Timestamp)
		default:
			row := &foreignRow[B]{foreignKey: bytes.Clone(raw), pending: true, shown: before.shown}
			rows.set(e, row, r.Timestamp)
			err = tell(row.foreignKey, e, true, r.Timestamp)
		}
		if err != nil {
			return err
		}
		return rows.cache.relieve()
	})
}

// Subscribers creates the operator that answers subscriptions, in the task of table B.
func (spec *ForeignJoin[K, A, FK, B, R]) Subscribers(i *Instance, n *graph.Node) any {
	next, out, store := next[K, foreignRow[B]](i, n), new(Record[K, foreignRow[B]]), i.ctx.Store(n.Store.Name)
	subscriptions := newInput(i, n, Input[FK, subscription]{spec.Policy, spec.Foreign, subscriptionSerde{}})
	changes := newInput(i, n, Input[FK, B]{spec.Policy, spec.Foreign, spec.Value})
	// prefix is the length and the bytes of a foreign key. The keys of its subscribers follow in the store.
	var prefix []byte
	setPrefix := func(key FK) (err error) {
		prefix, err = appendSized(prefix[:0], spec.Foreign, key)
		return err
	}
	answer := func(row []byte, b tableValue[B], timestamp int64) error {
		key, err := spec.Key.Decode(row)
		if err != nil {
			return broken(i, n.Name, err)
		}
		*out = Record[K, foreignRow[B]]{Key: key, Value: foreignRow[B]{foreignKey: prefix[4:], value: b.value, found: b.found}, Timestamp: timestamp}
		return next.send(out)
	}
	return ports{
		sink[FK, subscription](func(r *Record[FK, subscription]) error {
			b, err := lookUp[FK, B](i, spec.B, r.Key)
			if err != nil {
				return broken(i, n.Name, err)
			}
			if err := setPrefix(r.Key); err != nil {
				return subscriptions.handle(err, r)
			}
			key := append(prefix, r.Value.row...)
			prefix = key[:len(prefix)] // append may have moved it
			if !r.Value.subscribed {
				return broken(i, n.Name, store.Delete(key, r.Timestamp))
			}
			if err := store.Put(key, subscribedValue, r.Timestamp); err != nil {
				return broken(i, n.Name, err)
			}
			return answer(r.Value.row, b, r.Timestamp)
		}),
		sink[FK, B](func(r *Record[FK, B]) error {
			if err := setPrefix(r.Key); err != nil {
				return changes.handle(err, r)
			}
			b := tableValue[B]{r.Value, !changes.noValue(r)}
			return eachRow(i, n.Name, store, prefix, statekey.PrefixEnd(prefix), func(key, _ []byte) error {
				return answer(key[len(prefix):], b, r.Timestamp)
			})
		}),
	}
}

// subscribedValue is the value of all rows in the store of subscriptions.
var subscribedValue = []byte{1}
