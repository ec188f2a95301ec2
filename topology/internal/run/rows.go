package run

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/statekey"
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
type rows struct {
	i     *Instance
	cells *cellType
	// operator and name are the names of the operator and of its store.
	operator, name string
	store          state.Store
	// bytes is the size of the cached values, limit the maximum. overhead is added for each value.
	bytes, limit, overhead int
	counted                plan.CacheFigures
	keyBuf, valueBuf       []byte
}

// newRows returns the rows of the store of a node. overhead is the number of bytes that the cache needs beside each cell.
func newRows(i *Instance, n *graph.Node, cells *cellType, overhead uintptr) rows {
	return rows{
		i: i, cells: cells, operator: n.Name, name: n.Store.Name, store: i.ctx.Store(n.Store.Name),
		limit: i.cacheShare(), overhead: int(overhead + cells.size), counted: plan.CacheFigures{Store: n.Store.Name},
	}
}

func (r *rows) figures() plan.CacheFigures {
	r.counted.Bytes = int64(r.bytes)
	return r.counted
}

// full reports whether the cache exceeds its limit.
func (r *rows) full() bool { return r.bytes > r.limit }

// broken names the operator in an error of the store.
func (r *rows) broken(err error) error { return broken(r.i, r.operator, err) }

// decode sets the value of a cell to that of a row.
func (r *rows) decode(to anyCell, stored []byte) (timestamp int64, err error) {
	if len(stored) < timestampSize {
		return 0, errTooShort
	}
	if err := r.cells.decodeValue(to, stored[timestampSize:]); err != nil {
		return 0, wrap("stored aggregate", err)
	}
	return int64(binary.BigEndian.Uint64(stored)), nil
}

// put writes the value of a cell and returns the size of its row.
func (r *rows) put(rowKey []byte, c anyCell, timestamp int64) (size int, err error) {
	row := binary.BigEndian.AppendUint64(r.valueBuf[:0], uint64(timestamp))
	if row, err = r.cells.appendValue(row, c); err != nil {
		return 0, &rowError{keyText(r.cells.key(c)), wrap("the result does not encode", err)}
	}
	r.valueBuf = row
	if len(row) >= largeRow {
		if err := r.checkSize(row, c); err != nil {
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
func (r *rows) keeps(dirty bool, used *bool, target int) bool {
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
func (r *rows) checkSize(row []byte, c anyCell) error {
	switch size, limit := r.i.ctx.RowSize(r.name, row); {
	case limit == 0 || size <= limit/2:
	case size > limit:
		return &rowError{keyText(r.cells.key(c)), tooLarge(size, limit)}
	default:
		r.i.ctx.Warn(r.operator, fmt.Errorf("the result of key %s has %d bytes and is written completely at each change: it fails above %d bytes, so store less in it or use several keys",
			keyText(r.cells.key(c)), size, limit))
	}
	return nil
}

//go:noinline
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

// valueCheck returns the function that finds values which a store cannot keep, before they enter the cache. It checks
// only if the task is careful, see [guarded]. Otherwise the flush fails.
//
//go:noinline
func valueCheck[V any](i *Instance, n *graph.Node, values Serde[V]) func(V) error {
	careful, null, row := i.ctx.Careful(), nullCheck[V](), make([]byte, timestampSize)
	return func(v V) error {
		if !careful || null.isNull(v) {
			return nil
		}
		encoded, err := values.Append(row[:timestampSize], v)
		if err != nil {
			return wrap("the result does not encode", err)
		}
		row = encoded
		if size, limit := i.ctx.RowSize(n.Store.Name, row); limit > 0 && size > limit {
			return tooLarge(size, limit)
		}
		return nil
	}
}
