package deploy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Suppose that a filter feeds an hourly count and an all-time total. Whoever adds FromRetained to correct the hours hasn't
// agreed to lose the total. So consent to a loss covers one store, and the stores that merely mirror it.

// acceptsLoss reports whether FromRetained allows an operator's store to lose history. rebuilt lists the operators that are
// rebuilt with it.
func (c *comparison) acceptsLoss(o *manifest.Operator, rebuilt []*manifest.Operator) bool {
	return slices.ContainsFunc(rebuilt, func(first *manifest.Operator) bool {
		isMeant := func(chooser *manifest.Operator) bool { return c.isMeantFor(chooser, first) }
		consents := slices.ContainsFunc(c.choosers(first, plan.FromRetained), isMeant) && !c.followsKeptTable(first, rebuilt)
		return consents && slices.Contains(sharingHistory(c.new, first), o)
	})
}

// isMeantFor reports whether an operator's options are about a store: its own, or else the only history downstream.
func (c *Change) isMeantFor(chooser, store *manifest.Operator) bool {
	if c.new.Owns(chooser, store) {
		return true
	}
	sharing := sharingHistory(c.new, store)
	return !slices.ContainsFunc(c.new.WithStores(c.new.Behind(chooser.Name)), func(other *manifest.Operator) bool {
		return other.HasState() && c.old.Store(other.Store) != nil && !slices.Contains(sharing, other)
	})
}

// sharingHistory returns the operators that begin together with first, except for those that have a history of their own.
func sharingHistory(m *manifest.Manifest, first *manifest.Operator) []*manifest.Operator {
	return slices.DeleteFunc(beginTogether(m, first), func(o *manifest.Operator) bool {
		isOwnPart := o == first || (first.Emits == prop.Changes && slices.Contains(m.DerivedFrom(o), first))
		return !isOwnPart && o.Emits != prop.Changes && outlastsWindows(m, o)
	})
}

// outlastsWindows reports whether a derived table still includes windows that have expired from its source.
func outlastsWindows(m *manifest.Manifest, o *manifest.Operator) bool {
	return o.Past != prop.InWindows && slices.ContainsFunc(m.DerivedFrom(o), func(from *manifest.Operator) bool {
		return from.Past == prop.InWindows || (from.Emits == prop.Changes && outlastsWindows(m, from))
	})
}

// checkLosses checks that no rebuilt store or output loses history without consent. If one of them has consent, the new ones
// need none, because they have nothing to lose.
func (c *comparison) checkLosses(rebuilt []*manifest.Operator) obstacle {
	hasConsent := func(o *manifest.Operator) bool {
		return len(c.choosers(o, plan.FromRetained)) > 0 && !c.followsKeptTable(o, rebuilt)
	}
	for _, o := range rebuilt {
		isNewcomer := !c.existed(o) && slices.ContainsFunc(rebuilt, hasConsent)
		if isNewcomer || c.acceptsLoss(o, rebuilt) {
			continue
		}
		facts := c
		if hasConsent(o) {
			facts = c.withCurrentRows(o)
		}
		if loss := cmp.Or(c.checkFeedFields(o), facts.checkComplete(o)); loss.why != "" {
			loss.isLoss = !c.followsKeptTable(rebuilt[0], rebuilt)
			loss.loser = originOfHistory(c.new, o, rebuilt)
			loss.remedy = cmp.Or(loss.remedy, c.separateDeploys(loss.loser, rebuilt))
			return loss
		}
	}
	return obstacle{}
}

// originOfHistory returns the table among the rebuilt ones that a derived table mirrors, or else o.
func originOfHistory(m *manifest.Manifest, o *manifest.Operator, rebuilt []*manifest.Operator) *manifest.Operator {
	origins := slices.DeleteFunc(slices.Clone(rebuilt), func(table *manifest.Operator) bool {
		return m.CanBeFilled(table) || !slices.Contains(sharingHistory(m, table), o)
	})
	if m.CanBeFilled(o) && len(origins) == 1 {
		return origins[0]
	}
	return o
}

// separateDeploys returns nil unless an unchanged store would lose history only because a new Distinct is upstream of it.
func (c *comparison) separateDeploys(loser *manifest.Operator, rebuilt []*manifest.Operator) *Choice {
	for _, from := range c.new.Walk([]string{loser.Name}, c.new.Feeders) {
		isNew := from.Past == prop.OwnResults && c.old.Store(from.Store) == nil
		if isNew && slices.Contains(rebuilt, from) && loser.Store != "" && c.whyOutdated(loser) == "" {
			return new(Manual("first deploy only the new operator %q, and then the other changes", from.Name).To("keep all data", KeepsData))
		}
	}
	return nil
}

// withCurrentRows returns a copy of the comparison in which the tables that o looks up don't count as compacted. Using their
// current rows changes results but discards none, so the consent of an upstream operator is enough.
func (c *comparison) withCurrentRows(o *manifest.Operator) *comparison {
	lenient := *c
	lenient.history = new(*c.history)
	lenient.history.Losses = maps.Clone(c.history.Losses)
	for topic, loss := range c.history.Losses {
		if !slices.Contains(c.new.InputsFeeding(o), topic) {
			lenient.history.Losses[topic] = Loss{Beginning: loss.Beginning}
		}
	}
	return &lenient
}

// refuseEmptiedTotals refuses to empty a total over windows just because the windows start from now.
func (c *comparison) refuseEmptiedTotals() {
	stores := c.new.StoreOperators()
	for _, o := range stores {
		consents := func(first *manifest.Operator) bool {
			return c.startsFromNow(first) && slices.Contains(sharingHistory(c.new, first), o)
		}
		d := c.decisions[o.Store]
		isEmptied := d.Action == StartEmpty && c.old.Store(o.Store) != nil
		if isEmptied && outlastsWindows(c.new, o) && !slices.ContainsFunc(stores, consents) {
			d.Action = Refuse
			d.obstacle = because("the windows from which it is computed start from now")
		}
	}
}

// inputSize returns roughly how many records have fed an operator, and how many of those are gone. It counts offsets, which
// include transaction markers.
func (c *comparison) inputSize(o *manifest.Operator) (all, gone int64) {
	if c.history == nil {
		return 0, 0
	}
	for _, topic := range c.new.InputsFeeding(o) {
		var read int64
		for _, commit := range c.history.Commits[topic] {
			read += max(0, commit.Offset)
		}
		all += read
		if c.history.Losses[topic].Beginning {
			gone += read - c.history.Records[topic]
		}
	}
	return all, gone
}

// rebuildFromRetained returns the choice to add FromRetained to a store.
func (c *comparison) rebuildFromRetained(o *manifest.Operator) Choice {
	const goal = "rebuild it from the retained records and the current table rows"
	edit := c.raise(o, AddFromRetained)
	if c.history != nil && c.missingUntil(o) != plan.NoTime {
		return edit.Noting(leftOut(o.Windows, c.missingUntil(o))).To(goal, LosesWindows)
	}
	if o.Past == prop.InWindows {
		return edit.Noting("windows whose input is incomplete get no further result").To(goal, LosesWindows)
	}
	if all, gone := c.inputSize(o); gone > 0 {
		edit.Note = fmt.Sprintf("this discards about %d of its %d input records", gone, all)
	}
	return edit.To(goal, LosesSomeData)
}

// emptyFromNow returns the choice to add FromNow to a store.
func (c *comparison) emptyFromNow(o *manifest.Operator) Choice {
	const goal = "start from now with an empty store"
	edit := c.raise(o, AddFromNow)
	if o.Past == prop.InWindows {
		return edit.Noting("this discards its open windows").To(goal, LosesWindows)
	}
	if all, _ := c.inputSize(o); all > 0 {
		edit.Note = fmt.Sprintf("this discards all of its input, about %d records", all)
	}
	return edit.To(goal, LosesAllData)
}
