package run

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// A row of a key-value, window or session store is
//
//	| timestamp (8) | value (n) |
//
// The timestamp is that of the result, big-endian, in milliseconds since the Unix epoch. Package
// statekey defines the keys. Rows of versioned stores are different, see versions.go.
const timestampSize = statekey.TimestampSize

// errTooShort reports a row without a timestamp.
var errTooShort = errors.New("a stored aggregate has fewer than 8 bytes")

// rows reads and writes the rows of a store and measures what is cached of them.
type rows[K, A any] struct {
	valueCheck[A]
	operator string
	store    state.Store
	// bytes is the size of the cached values, limit the maximum. overhead is added for each value.
	bytes, limit, overhead int
	counted                plan.CacheFigures
	keyBuf, valueBuf       []byte
}

func newRows[K, A any](i *Instance, n *graph.Node, value Serde[A], overhead uintptr) rows[K, A] {
	return rows[K, A]{
		valueCheck: newValueCheck(i, n.Store.Name, value), operator: n.Name, store: i.ctx.Store(n.Store.Name),
		limit: i.cacheShare(), overhead: int(overhead), counted: plan.CacheFigures{Store: n.Store.Name},
	}
}

func (r *rows[K, A]) figures() plan.CacheFigures {
	r.counted.Bytes = int64(r.bytes)
	return r.counted
}

// full reports whether the cache exceeds its limit.
func (r *rows[K, A]) full() bool { return r.bytes > r.limit }

// broken names the operator in an error of the store.
func (r *rows[K, A]) broken(err error) error { return broken(r.i, r.operator, err) }

func (r *rows[K, A]) decode(stored []byte) (value A, timestamp int64, err error) {
	if len(stored) < timestampSize {
		return value, 0, errTooShort
	}
	if value, err = r.value.Decode(stored[timestampSize:]); err != nil {
		return value, 0, wrap("stored aggregate", err)
	}
	return value, int64(binary.BigEndian.Uint64(stored)), nil
}

// put writes a row and returns its size.
func (r *rows[K, A]) put(rowKey []byte, key K, value A, timestamp int64) (size int, err error) {
	row := binary.BigEndian.AppendUint64(r.valueBuf[:0], uint64(timestamp))
	if row, err = r.value.Append(row, value); err != nil {
		return 0, &rowError{keyText(key), wrap("the result does not encode", err)}
	}
	r.valueBuf = row
	if len(row) >= largeRow {
		if err := r.checkSize(row, key); err != nil {
			return 0, err
		}
	}
	r.counted.Writes++
	return len(row), r.store.Put(rowKey, row, timestamp)
}

// eachRow calls f for the rows of a store between two keys, until f fails. It names the operator in errors of the
// store, but not in those of f.
func eachRow(i *Instance, operator string, store state.Store, from, to []byte, f func(key, row []byte) error) error {
	var failed error
	err := store.Scan(from, to, false, func(key, row []byte) bool {
		failed = f(key, row)
		return failed == nil
	})
	return cmp.Or(failed, broken(i, operator, err))
}

// keeps reports whether an eviction keeps a value. It evicts clean values until the cache has at most target
// bytes, first those that were not used since the last eviction.
func (r *rows[K, A]) keeps(dirty bool, used *bool, target int) bool {
	full := r.bytes > target
	if full && !dirty && !*used {
		return false
	}
	*used = *used && !full
	return true
}

// largeRow is the size from which rows are compared with the limit of their changelog.
const largeRow = 4 << 10

// checkSize returns an error if a row is too large for its changelog. It warns from half of the limit,
// so that users have time to change the program.
func (r *rows[K, A]) checkSize(row []byte, key K) error {
	switch size, limit := r.i.ctx.RowSize(r.name, row); {
	case limit == 0 || size <= limit/2:
	case size > limit:
		return &rowError{keyText(key), tooLarge(size, limit)}
	default:
		r.i.ctx.Warn(r.operator, fmt.Errorf("the result of key %s has %d bytes and is written completely at each change: it fails above %d bytes, so store less in it or use several keys",
			keyText(key), size, limit))
	}
	return nil
}

func tooLarge(size, limit int) error {
	return fmt.Errorf("the result has %d bytes, but its changelog accepts %d: store less in it or use several keys", size, limit)
}

// rowError reports a cached value that cannot be written, and its key.
type rowError struct {
	key string
	err error
}

func (e *rowError) Error() string { return fmt.Sprintf("%v (%v)", e.err, plan.ErrUnattributed) }

func (e *rowError) Unwrap() []error { return []error{e.err, plan.ErrUnattributed} }

// valueCheck finds values that a store cannot keep before they enter the cache.
type valueCheck[A any] struct {
	i       *Instance
	careful bool
	name    string // of the store
	value   Serde[A]
	null    nulls[A]
	buf     []byte
}

func newValueCheck[A any](i *Instance, store string, value Serde[A]) valueCheck[A] {
	return valueCheck[A]{i: i, careful: i.ctx.Careful(), name: store, value: value, null: nullCheck[A]()}
}

// check returns why a value cannot be kept. It checks only if the task is careful, see [guarded].
// Otherwise the flush fails.
func (c *valueCheck[A]) check(v A) (err error) {
	if !c.careful || c.null.isNull(v) {
		return nil
	}
	if c.buf, err = c.value.Append(append(c.buf[:0], make([]byte, timestampSize)...), v); err != nil {
		return wrap("the result does not encode", err)
	}
	if size, limit := c.i.ctx.RowSize(c.name, c.buf); limit > 0 && size > limit {
		return tooLarge(size, limit)
	}
	return nil
}

// emitter emits the results of an operator with a store.
type emitter[R, K, A any] struct {
	next *outlet[R, A]
	// resultKey returns the key of a result.
	resultKey func(K, Window) R
	// flagNull is set if A cannot represent null.
	flagNull bool
	out      Record[R, A]
}

func newEmitter[R, K, A any](next *outlet[R, A], resultKey func(K, Window) R) emitter[R, K, A] {
	return emitter[R, K, A]{next: next, resultKey: resultKey, flagNull: !nullCheck[A]().possible()}
}

// emit passes on a result, or null if it was removed.
func (e *emitter[R, K, A]) emit(key K, w Window, value A, present bool, timestamp int64) error {
	e.out = Record[R, A]{Key: e.resultKey(key, w), Timestamp: timestamp}
	if present {
		e.out.Value = value
	} else {
		e.out.nullValue = e.flagNull
	}
	return e.next.send(&e.out)
}

// sameKey is the resultKey of operators without windows.
func sameKey[K any](key K, _ Window) K { return key }
