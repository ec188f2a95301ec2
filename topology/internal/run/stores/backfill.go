package stores

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// EmitRows implements [run.RowSource].
func (c *KeyValueCache) EmitRows(from []byte, stop func(key []byte) bool) error {
	return c.EachPair(nil, from, stop, c.DifferenceEmitter(c.wholeKey, c.emitRow))
}

// EmitRows implements [run.RowSource]. It emits the latest version of each key.
func (v *versions) EmitRows(from []byte, stop func(key []byte) bool) error {
	cell := v.Cells.NewEntry().Cell
	return v.EachPair(nil, from, stop, func(key, _, row []byte) error {
		raw, timestamp, isVersion := statekey.SplitVersionKey([]byte{}, key)
		if !isVersion {
			return nil
		}
		if _, replaced, err := statekey.VersionAfter(v.Store, raw, timestamp); err != nil || replaced {
			return v.Broken(err)
		}
		if present, err := v.decodeVersion(cell, row); err != nil || !present || v.leaveToFlush(raw) {
			return v.Broken(err)
		}
		if err := v.Cells.DecodeKey(cell, raw); err != nil {
			return v.Broken(run.Wrap("stored key", err))
		}
		return v.emitRow(cell, run.Window{}, true, timestamp)
	})
}

// wholeKey splits a store key for [Rows.DifferenceEmitter]. It skips the keys that the next flush will emit.
func (c *KeyValueCache) wholeKey(key []byte) (run.Window, []byte, bool) {
	return run.Window{}, run.NotNil(key), !c.leaveToFlush(key)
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
