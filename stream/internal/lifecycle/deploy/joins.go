package deploy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/shape"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// A stream join's store holds recent input, and nothing that was computed from it. So it is kept if the join's window, its kind
// or the fields of its inputs change. The operator itself applies the change to the records that follow.
//
// For a while, such a store differs from the one that a rebuild would compute. This file keeps the two from being mixed.

func joinTerms(s *manifest.Store) plan.JoinTerms { return s.Windows.JoinTerms(s.Layout) }

// areJoins reports whether two stores, which may be nil, both belong to stream joins.
func areJoins(was, now *manifest.Store) bool {
	return was != nil && now != nil && areOfJoin(was.Windows) && areOfJoin(now.Windows)
}

// joins lists the changes to a stream join's terms, and checks that the program can read the fields that it once dropped.
func (c *comparison) joins(was, now *manifest.Store) {
	a, b := was.Windows, now.Windows
	if b.BeforeMS > a.BeforeMS || b.AfterMS > a.AfterMS {
		c.add(Safe, now.Operator, "", "the wider window applies only to records whose whole window the store still covers", "")
	}
	if was.Layout != now.Layout {
		c.add(Safe, now.Operator, "", "the new kind of join decides whether the waiting records are emitted or counted as dropped; "+
			"if windows downstream are kept, those that the previous kind would have dropped are still dropped", "")
	}
	hasOtherType := func(change shape.Change) bool { return change.Misreads && change.Field == "" }
	for _, former := range c.old.Entry(manifest.StorePlace(was.Name)).FormerTypes {
		if !c.migrates(was, now) && slices.ContainsFunc(changesSince(now, former), hasOtherType) {
			c.refuse(now.Operator, "its "+former.Role+" may still have a removed field, which returns with another type",
				Manual("give the field another name").Keeping())
		}
	}
}

// changesSince compares a former type with the store's type in the same role.
func changesSince(s *manifest.Store, former plan.StoredType) []shape.Change {
	t := findFunc(s.Types, func(t plan.StoredType) bool { return t.Role == former.Role })
	return shape.Compare(former.Current().Shape, cmp.Or(t, &former).Current().Shape, false)
}

// keepJoin records in a kept store's entry how the deploy changes its stream join.
func (s *Succession) keepJoin(o *manifest.Operator, e *manifest.Entry) {
	was, now := s.old.AnyStore(o.Store), s.new.Store(o.Store)
	if !areJoins(was, now) {
		return
	}
	previous := s.old.Entry(e.Place)
	e.Join = s.joinChange(o)
	if s.isMigrated[o.Store] && !s.leavesSnapshot(o.Store) { // a migration encodes all records again
		return
	}
	e.FormerTypes = slices.Clip(previous.FormerTypes)
	for _, t := range was.Types {
		if _, dropsField := shape.Summarize(changesSince(now, t)); dropsField {
			e.FormerTypes = append(e.FormerTypes, t)
		}
	}
}

// joinChange returns an operator's [manifest.Entry.Join] as it is after the deploy.
func (s *Succession) joinChange(o *manifest.Operator) plan.JoinChange {
	was, now := s.old.AnyStore(o.Store), s.new.Store(o.Store)
	previous := s.old.Entry(manifest.StorePlace(o.Store))
	change := previous.Join
	if areJoins(was, now) && joinTerms(was) != joinTerms(now) {
		change = cmp.Or(change, plan.JoinChange{First: joinTerms(was), MissedUntil: previous.MissedUntil, At: plan.NoTime})
		change.Add(joinTerms(was), joinTerms(now), s.commits.reached(s.new.TopicsBefore(o)), s.keepsWindowsBehind(was))
	}
	return change
}

// isChangedJoin reports whether an operator is a join that gets other fields in this deploy, or has ever got other terms.
func (c *comparison) isChangedJoin(o *manifest.Operator) bool {
	was, now := c.definitions(o)
	return areJoins(was, now) && (c.hasOtherType(o) || joinTerms(was) != joinTerms(now) || c.old.Entry(manifest.StorePlace(o.Store)).Join != plan.JoinChange{})
}

// mixesWindows reports whether a join's store may have waiting records that were joined under another window than the new one.
func (c *comparison) mixesWindows(was, now *manifest.Store) bool {
	change := c.old.Entry(manifest.StorePlace(was.Name)).Join
	return was.Windows.String() != now.Windows.String() || c.mayAwait(was, was.Windows, change.At)
}

// mayAwait reports whether a join's records from before a change could still find partners in a window. There was no change unless
// its event time is positive.
//
// The answer decides whether a rebuild includes the join's store, so it must not change while the serving program advances. A
// rebuild that has begun keeps its first answer. At worst, it recomputes a store that could have been kept by now.
func (c *comparison) mayAwait(was *manifest.Store, w *plan.Windows, changedAt int64) bool {
	if changedAt <= 0 || c.history == nil {
		return false
	}
	commits := c.history.Commits
	if pending := c.history.Pending; pending != nil {
		commits = pending.compared.history.Commits
	}
	return closedUntil(c.old, was, commits) < changedAt+max(0, w.BeforeMS)+max(0, w.AfterMS)
}

// whyJoinDiffers explains how a join's store would differ from a recomputed one, although the deploy could keep it. Otherwise
// it returns "". Whatever is rebuilt from such a join's results must continue with the recomputed store.
func (c *comparison) whyJoinDiffers(o *manifest.Operator) string {
	was, now := c.definitions(o)
	switch {
	case !areJoins(was, now) || c.migrates(was, now) || c.whyOutdated(o) != "":
		return ""
	case c.mixesWindows(was, now) || was.Layout != now.Layout:
		return "the join has changed, and a rebuild needs its results"
	case c.hasOtherType(o):
		return "its records have other fields, and a rebuild needs its results"
	}
	return ""
}

// hasOtherUnmatched reports whether a join's snapshot would catch up to other unmatched records than the app still has to emit.
func (c *Change) hasOtherUnmatched(o *manifest.Operator) bool {
	was, now := c.definitions(o)
	return areJoins(was, now) && (was.Windows.OnClose || o.Final()) && joinTerms(was) != joinTerms(now)
}

// checkJoinResults is [comparison.checkFinalResults] for a stream join. Under another window, the rebuild gives up on other
// records than the app has. That is harmless only if all of the join's results end in stores that are rebuilt too.
func (c *comparison) checkJoinResults(was *manifest.Store, o *manifest.Operator, rebuilt []*manifest.Operator) obstacle {
	now := c.new.Store(o.Store)
	a, b := was.Windows, now.Windows
	closesOtherRecords := c.mixesWindows(was, now) || !o.Final() || b.GraceMS < a.GraceMS
	if !a.OnClose { // an inner join may have been a left join, or may become one and give up on records that it has paired
		reopens := c.mixesWindows(was, now) && c.mayAwait(was, b, c.old.Entry(manifest.StorePlace(o.Store)).Join.LeftUntil)
		closesOtherRecords = reopens || (o.Final() && (b.BeforeMS < a.BeforeMS || b.AfterMS < a.AfterMS))
	}
	if closesOtherRecords && (len(c.new.OutputsOf(o).Streams) > 0 || needsExactTimers(c.new, o, rebuilt)) {
		return because("join %q is changing, so its records could get two results, or none", o.Name).
			unless(fmt.Sprintf("change only the join at first, and make the other changes when event time has advanced by %v since", duration(now.RetentionMS)))
	}
	if a.OnClose {
		return c.checkWindowsUpstream(was, o, rebuilt)
	}
	return obstacle{}
}

// isRestartedJoin reports whether a removed store belongs to a stream join whose results will come from a join that starts empty.
func (c *comparison) isRestartedJoin(was *manifest.Store) bool {
	places := placesBehind(c.old, was.Operator)
	return slices.ContainsFunc(c.storesWith(StartEmpty), func(o *manifest.Operator) bool {
		return areOfJoin(was.Windows) && areOfJoin(o.Windows) && c.hasMissedInput(o) && overlaps(placesBehind(c.new, o.Name), places)
	})
}
