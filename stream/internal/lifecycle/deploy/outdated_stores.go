package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// This file answers the questions that the passes in decide.go ask about one store: is it outdated, does it need its past
// input, and would it lose anything by starting empty?

// whyOutdated explains why an operator's store can't simply be kept, or returns "" if it can.
func (c *comparison) whyOutdated(o *manifest.Operator) string {
	now := c.new.Store(o.Store)
	was := c.old.AnyStore(o.Store)
	if was == nil {
		return "new"
	}
	if change, found := c.redefinition(was, now); found {
		return change.What
	}
	retired := c.old.Retired(manifest.StorePlace(o.Store))
	heldRecords := retired != nil && retired.Held
	switch {
	case heldRecords && now.IsReplaceable(): // even if it only holds records, because their removal has given those up
		return "re-added"
	case o.OnlyHolds(): // waiting records are never recomputed
		return ""
	case !now.IsReplaceable() && slices.Equal(ownVersions(was), ownVersions(now)): // changes upstream don't affect a store that can't be replaced
		return ""
	case c.old.Store(o.Store) == nil:
		return "re-added"
	case c.hasNewVersion(was, now):
		return "version changed"
	}
	return c.whyMixed(o)
}

// areReplaceable reports whether the stores of some operators are all either new or replaceable.
func (c *Change) areReplaceable(operators []*manifest.Operator) bool {
	return !slices.ContainsFunc(operators, func(o *manifest.Operator) bool {
		was := c.old.AnyStore(o.Store)
		return was != nil && (was.Permanent || !c.new.Store(o.Store).IsReplaceable())
	})
}

// needsReplay reports whether an outdated store would be wrong if it simply started empty.
func (c *comparison) needsReplay(o *manifest.Operator) bool {
	switch {
	case o.OnlyHolds():
		return false
	case slices.ContainsFunc(beginTogether(c.new, o), c.existed), c.leadsToSwitchedOutput(o):
		return true
	}
	return c.hasMissedInput(o) && !c.new.CanBeFilled(o)
}

func (c *Change) existed(o *manifest.Operator) bool { return c.old.AnyStore(o.Store) != nil }

// hasMissedInput reports whether the app has already read from a topic that feeds an operator.
func (c *comparison) hasMissedInput(o *manifest.Operator) bool {
	return slices.ContainsFunc(c.new.InputsFeeding(o), c.hasRead)
}

func (c *comparison) hasRead(topic string) bool {
	if c.history == nil || c.history.Commits == nil {
		return c.old.Input(topic) != nil
	}
	return c.history.Commits.HasRead(topic) || c.old.Preloaded()[topic] != nil
}

// resumesMidway reports whether the app would continue in a topic instead of reading it from its start. That includes a
// removed input that a reset has rewound only partway.
func (c *comparison) resumesMidway(topic string) bool {
	if c.hasRead(topic) {
		return true
	}
	if c.history == nil {
		return false
	}
	return slices.ContainsFunc(c.history.Commits[topic], func(commit checkpoint.Commit) bool {
		return commit.Offset > 0 && commit.Checkpoint.TopicID != [16]byte{}
	})
}

// hasMissedRecords reports whether an outdated store may lack the effects of some records. It returns false only for
// a store that was removed and then re-added unchanged, with none of its input processed in between. See [manifest.Ledger].
func (c *comparison) hasMissedRecords(o *manifest.Operator) bool {
	was := c.old.RetiredStore(o.Store)
	e := c.old.Retired(manifest.StorePlace(o.Store))
	if was == nil || e == nil || !c.hasMissedNothing(o) {
		return true
	}
	now := c.new.Store(o.Store)
	_, isRedefined := c.redefinition(was, now)
	isOtherInput := func(topic string) bool { return !e.Reads(topic, c.new.InputID(topic)) }
	return isRedefined || c.hasNewVersion(was, now) || c.whyMixed(o) != "" || slices.ContainsFunc(c.new.InputsFeeding(o), isOtherInput)
}

// hasMissedNothing reports whether the deploy brings back an operator's store or output, and the app hasn't processed any of
// its input since it was retired.
func (c *comparison) hasMissedNothing(o *manifest.Operator) bool {
	endedAtCut := c.old.Entry(c.new.PlaceOf(o)).End == manifest.AtLastCut
	return endedAtCut && c.history != nil && standsAtCut(c.old.LastCut, c.history.Commits, c.new.TopicsBefore(o)...)
}

// hasSomethingToLose reports whether starting an operator's store empty would lose state or give wrong results, so that it
// needs the user's consent. A store that the running program lacks has no state, and normally just begins with the next record.
func (c *comparison) hasSomethingToLose(o *manifest.Operator) bool {
	if isInUse := c.old.Store(o.Store) != nil; isInUse {
		// Waiting records don't count as state here. [Comparison.JudgeLosses] checks whether there are any.
		return !o.OnlyHolds() && !c.isBackfilledUnseen(o)
	}
	if c.needsWholePast(o) && c.hasMissedInput(o) {
		return true
	}
	return c.hasEarlierRowsInOutput(o) && !c.mayStartAgain(o)
}

// isBackfilledUnseen reports whether a derived table can be emptied, and then backfilled from its tables, without anyone noticing.
// Its rows disappear and come back, so the only existing stores or outputs downstream must be those that start over with it.
func (c *Change) isBackfilledUnseen(o *manifest.Operator) bool {
	partners := beginTogether(c.new, o)
	wouldNotice := func(later *manifest.Operator) bool {
		return c.existedBefore(later) && !slices.Contains(partners, later)
	}
	return c.new.CanBeFilled(o) && !slices.ContainsFunc(c.new.Behind(o.Name), wouldNotice)
}

// needsWholePast reports whether even a new store is wrong unless it begins with the first record. An entity's state needs
// all of its events. And the compiler's copy of an existing versioned table must have the same versions as that table.
func (c *Change) needsWholePast(o *manifest.Operator) bool {
	now := c.new.Store(o.Store)
	copiesVersions := o.CopyOf != "" && c.old.Store(o.CopyOf) != nil && now.IsVersioned()
	return entityinfo.IsStatesFormat(now.Value) || copiesVersions
}

// hasEarlierRowsInOutput reports whether a re-added table writes to an output that the app has written before. If a total of 100
// is still in that output, the empty table would overwrite it with 1. Two kinds of tables are exempt: a derived table gets its
// rows back from a backfill, and a windowed table leaves out the windows that have already begun.
func (c *Change) hasEarlierRowsInOutput(o *manifest.Operator) bool {
	if !c.existed(o) || c.new.CanBeFilled(o) || o.Past == prop.InWindows {
		return false
	}
	// A manifest has only each sink's last destination, so a redirected sink may be returning to the table's earlier one.
	outputs := c.new.OutputsOf(o).Tables
	return slices.ContainsFunc(outputs, c.hasRows) || slices.ContainsFunc(outputs, c.isRedirected)
}
