package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Suppose that a Distinct over a week feeds a total, and that a deploy replaces only the total. To catch up, the retired total
// needs the keys that the Distinct had seen at that deploy. The Distinct has moved on by then, and the week's input may be gone.
//
// So the deploy copies the Distinct into a new changelog, like a migration that converts nothing. The retired changelog is a
// snapshot. A rollback's rebuild continues from the snapshot, while the app keeps its own Distinct. The same goes for a stream
// join, whose store is bounded by its window too.

// takeSnapshots adds the copies to a rebuild. All other stores must already have their new changelogs.
func (c *comparison) takeSnapshots(r *Rebuild) {
	if c.history == nil {
		return
	}
	retired := slices.DeleteFunc(c.retires(), (*manifest.Operator).OnlyHolds)
	for _, o := range c.old.Walk(manifest.NamesOf(retired), c.old.Feeders) {
		was, now := c.definitions(o)
		isBounded := !mixesRecords(o) || areOfJoin(o.Windows)
		if was == nil || now == nil || !isBounded || !now.IsReplaceable() || c.decisions[o.Store].Action != Keep {
			continue
		}
		for i := range c.new.Stores {
			if s := &c.new.Stores[i]; s.Operator == now.Operator { // a left or outer join also has an index
				c.isMigrated[s.Name] = true
				c.fillIn(r, s, &replacement{leavesSnapshot: true})
			}
		}
	}
}

// hasSnapshot reports whether the last handover has left a snapshot of a store for the returning program.
func (c *comparison) hasSnapshot(store string) bool {
	return c.mode.returns() && slices.Contains(c.old.Previous.Snapshots, store)
}

// isSeeded reports whether the rebuild begins with retired rows in an operator's store: the store catches up, or feeds one that does.
func (c *comparison) isSeeded(o *manifest.Operator) bool {
	if o.Store == "" || !slices.Contains(c.new.Walk(manifest.NamesOf(c.storesWith(CatchUp)), c.new.Feeders), o) {
		return false
	}
	return !c.hasSnapshot(o.Store) || !c.warmsUpForOutput(o)
}

// warmsUpForOutput reports whether a rollback recomputes a Distinct from the retained input instead of using its snapshot,
// because a collected output needs the Distinct's results from before the deploy. The input must still have all records that
// the Distinct remembered at the bookmarks.
func (c *comparison) warmsUpForOutput(o *manifest.Operator) bool {
	needsResults := func(later *manifest.Operator) bool {
		return slices.Contains(c.new.Sinks(), later) && c.wantsCollection(later)
	}
	if mixesRecords(o) || !slices.ContainsFunc(c.new.Behind(o.Name), needsResults) {
		return false
	}
	missing := latestMissing(c.new, o, c.history.Truncations)
	return missing == plan.NoTime || missing+o.Windows.SizeMS <= stoppedAt(c.old.Previous, c.new.InputsFeeding(o)...)
}
