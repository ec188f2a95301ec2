package stores

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// EmitRows implements [run.RowSource].
func (c *KeyValueCache) EmitRows(from []byte, stop func(key []byte) bool) error {
	return c.emitRows(from, stop, func(to AnyCell, key, row []byte) (raw []byte, timestamp int64, err error) {
		timestamp, err = c.Decode(to, row)
		return run.NotNil(key), timestamp, err
	})
}

// EmitRows implements [run.RowSource]. It emits the latest version of each key.
func (v *versions) EmitRows(from []byte, stop func(key []byte) bool) error {
	return v.emitRows(from, stop, func(to AnyCell, key, row []byte) (raw []byte, timestamp int64, err error) {
		raw, timestamp, isVersion := statekey.SplitVersionKey([]byte{}, key)
		if !isVersion {
			return nil, 0, nil
		}
		if _, replaced, err := statekey.VersionAfter(v.Store, raw, timestamp); err != nil || replaced {
			return nil, 0, err
		}
		if present, err := v.decodeVersion(to, row); err != nil || !present {
			return nil, 0, err
		}
		return raw, timestamp, nil
	})
}

// emitRows scans the store and emits each row. decode fills a cell from the row, and returns the table's encoded key,
// or nil to skip the row.
func (c *KeyValueCache) emitRows(from []byte, stop func([]byte) bool, decode func(to AnyCell, key, row []byte) ([]byte, int64, error)) error {
	cell := c.Cells.NewEntry().Cell
	return c.EachPair(nil, from, stop, func(key, _, row []byte) error {
		raw, timestamp, err := decode(cell, key, row)
		if err != nil || raw == nil || c.leaveToFlush(raw) {
			return c.Broken(err)
		}
		if err := c.Cells.DecodeKey(cell, raw); err != nil {
			return c.Broken(run.Wrap("stored key", err))
		}
		return c.emitRow(cell, run.Window{}, true, timestamp)
	})
}

// leaveToFlush reports whether a key has a cached update, and if so, makes sure that the next flush emits the key even
// if it has no row by then. A backfill must skip such a key, because a join may already have emitted the newer value.
func (c *KeyValueCache) leaveToFlush(raw []byte) bool {
	e := c.page.Entries[string(raw)]
	if e == nil || !e.Dirty {
		return false
	}
	e.stored = true
	return true
}

// WithoutPartial returns an emitter that leaves out incomplete windows, see [run.Instance.PartialUntil].
func WithoutPartial(i *run.Instance, n *graph.Node, emit Emitter) Emitter {
	return func(c AnyCell, w run.Window, present bool, timestamp int64) error {
		if until, some := i.PartialUntil(n); !some || w.Start > until {
			return emit(c, w, present, timestamp)
		}
		i.Ctx.Dropped(n.Name, plan.DropPartial, nil)
		return nil
	}
}
