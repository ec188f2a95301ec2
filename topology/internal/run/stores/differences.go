package stores

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/run"
)

// EmitDifferences implements [run.RebuiltTable]. It compares bytes, because the program may no longer be able to decode
// the previous rows.
func (c *KeyValueCache) EmitDifferences(previous state.Store, from []byte, stop func(key []byte) bool) error {
	cell := c.Cells.NewEntry().Cell
	before := rowCursor{store: previous, from: from}
	after := rowCursor{store: c.Store, from: from}
	for {
		if err := cmp.Or(before.fill(), after.fill()); err != nil {
			return c.Broken(err)
		}
		key, found := leastKey(&before, &after)
		if !found || stop(key) {
			return nil
		}
		if err := c.emitDifference(cell, key, before.take(key), after.take(key)); err != nil {
			return err
		}
	}
}

// emitDifference emits a key's row or its removal, unless the value is unchanged. A missing row is nil.
func (c *KeyValueCache) emitDifference(cell AnyCell, key, was, now []byte) error {
	var timestamp int64 // a correction must not look older than the row that it replaces
	for _, row := range [][]byte{was, now} {
		if row == nil {
			continue
		}
		if len(row) < TimestampSize {
			return c.Broken(ErrTooShort)
		}
		timestamp = max(timestamp, int64(binary.BigEndian.Uint64(row)))
	}
	if was != nil && now != nil && bytes.Equal(was[TimestampSize:], now[TimestampSize:]) {
		return nil
	}
	if err := c.Cells.DecodeKey(cell, run.NotNil(key)); err != nil {
		return c.Broken(run.Wrap("stored key", err))
	}
	if now != nil {
		if _, err := c.Decode(cell, now); err != nil {
			return c.Broken(err)
		}
	}
	return c.emitRow(cell, run.Window{}, now != nil, timestamp)
}

// rowCursor reads a store in key order, one chunk at a time.
type rowCursor struct {
	store state.Store
	rows  []storedRow
	// from is where the next chunk begins. ended is set once there is no further chunk.
	from  []byte
	ended bool
}

type storedRow struct{ key, row []byte }

// fill reads the next chunk if the current one is used up.
func (c *rowCursor) fill() error {
	if len(c.rows) > 0 || c.ended {
		return nil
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
