package stores

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/run"
)

// EmitDifferences implements [run.RowSource].
func (c *KeyValueCache) EmitDifferences(previous run.Previous, from []byte, stop func(key []byte) bool) error {
	return c.emitDifferences(previous, rowCursor{store: c.Store, from: from}, stop)
}

func (c *KeyValueCache) emitDifferences(previous run.Previous, after rowCursor, stop func(key []byte) bool) error {
	before := rowCursor{store: previous, from: after.from, isVersioned: previous.Kind == state.Versioned}
	return c.merge(before, after, stop, c.DifferenceEmitter(c.wholeKey, c.emitRow))
}

// EachPair visits each key in the store or in previous, which may be nil. A missing row is nil.
func (r *Rows) EachPair(previous plan.Store, from []byte, stop func(key []byte) bool, visit func(key, was, now []byte) error) error {
	before := rowCursor{store: previous, from: from, ended: previous == nil}
	return r.merge(before, rowCursor{store: r.Store, from: from}, stop, visit)
}

func (r *Rows) merge(before, after rowCursor, stop func(key []byte) bool, visit func(key, was, now []byte) error) error {
	for {
		if err := cmp.Or(before.fill(), after.fill()); err != nil {
			return r.Broken(err)
		}
		key, found := leastKey(&before, &after)
		if !found || stop(key) {
			return nil
		}
		if err := visit(key, before.take(key), after.take(key)); err != nil {
			return err
		}
	}
}

// LatestTimestamp returns the timestamp for a correction, which must not look older than the row that it replaces.
func LatestTimestamp(was, now []byte) (timestamp int64, err error) {
	for _, row := range [][]byte{was, now} {
		if row == nil {
			continue
		}
		if len(row) < TimestampSize {
			return 0, ErrTooShort
		}
		timestamp = max(timestamp, int64(binary.BigEndian.Uint64(row)))
	}
	return timestamp, nil
}

// DifferenceEmitter returns a visitor for [Rows.EachPair] that emits a key's row or its removal, unless the value is the same
// as before the rebuild. It compares bytes, because the program may no longer be able to decode the previous rows.
//
// split returns the window and the user's key in a store key, or false for a row that must be skipped.
func (r *Rows) DifferenceEmitter(split func(key []byte) (run.Window, []byte, bool), emit Emitter) func(key, was, now []byte) error {
	cell := r.Cells.NewEntry().Cell
	return func(key, was, now []byte) error {
		if was == nil && now == nil {
			return nil
		}
		window, raw, isRow := split(key)
		if !isRow {
			return nil
		}
		timestamp, err := LatestTimestamp(was, now)
		if err != nil {
			return r.Broken(err)
		}
		if was != nil && now != nil && r.Cells.isSame(was[TimestampSize:], now[TimestampSize:]) {
			return nil
		}
		err = r.Cells.DecodeKey(cell, raw)
		if err != nil && now == nil { // the program's own serde may have changed its encoding
			r.I.Ctx.Warn(r.Operator, fmt.Errorf("the output keeps an outdated row, which you must delete by hand, because its key %q can't be decoded: %w", raw, err))
			return nil
		}
		if err != nil {
			return r.Broken(run.Wrap("stored key", err))
		}
		if now != nil {
			if _, err := r.Decode(cell, now); err != nil {
				return r.Broken(err)
			}
		}
		return emit(cell, window, now != nil, timestamp)
	}
}

// rowCursor reads a store in key order, one chunk at a time.
type rowCursor struct {
	store plan.Store
	rows  []storedRow
	// from is where the next chunk begins. ended is set once there is no further chunk.
	from  []byte
	ended bool
	// isVersioned makes the cursor read a versioned store as a table of its latest versions.
	isVersioned bool
}

type storedRow struct{ key, row []byte }

// fill reads the next chunk if the current one is used up.
func (c *rowCursor) fill() error {
	if len(c.rows) > 0 || c.ended {
		return nil
	}
	if c.isVersioned {
		return c.fillWithLatest()
	}
	err := c.store.Scan(c.from, nil, false, func(key, row []byte) bool {
		c.rows = append(c.rows, storedRow{bytes.Clone(key), bytes.Clone(row)})
		return len(c.rows) < scanChunk
	})
	c.ended = len(c.rows) < scanChunk
	if !c.ended {
		c.from = append(bytes.Clone(c.rows[scanChunk-1].key), 0)
	}
	return err
}

// take consumes and returns the next row if it has this key. Otherwise it returns nil.
func (c *rowCursor) take(key []byte) []byte {
	if len(c.rows) == 0 || !bytes.Equal(c.rows[0].key, key) {
		return nil
	}
	row := c.rows[0].row
	c.rows = c.rows[1:]
	return row
}

// leastKey returns the least of the cursors' next keys, or false if all cursors have ended.
func leastKey(cursors ...*rowCursor) (key []byte, found bool) {
	for _, c := range cursors {
		if len(c.rows) > 0 && (!found || bytes.Compare(c.rows[0].key, key) < 0) {
			key = c.rows[0].key
			found = true
		}
	}
	return key, found
}
