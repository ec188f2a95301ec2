package deploy

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// This file finds the way from an existing table to the new operators that need its rows. deploy.go explains why they need them.
//
// Suppose that the customers pass a filter on their way to an existing output, and that a deploy adds a count behind the same filter:
//
//	customers ──▶ filter ──▶ output (old)
//	                 └─────▶ group ──▶ count (new)
//
// The backfill sends each row through the filter, but from there only to the new branch. So the search goes downstream from the
// table, for as long as a branch leads to both old and new places. Where a branch leads only to new places, all of it receives the rows.

// backfillsOf returns the backfills that one generation needs, at most one for each table. addedIn returns the generation in which
// an operator's store or output was added.
func backfillsOf(m *manifest.Manifest, generation int64, addedIn func(*manifest.Operator) int64) (list []plan.Backfill) {
	for _, table := range m.StoreOperators() {
		isOldTable := table.HasRows() && !table.Final() && addedIn(table) < generation
		if !isOldTable {
			continue
		}
		s := backfillSearch{manifest: m, addedIn: addedIn, Generation: generation, Store: table.Store, Receivers: map[string]bool{}}
		if s.follow(table) || s.Unreached != nil {
			list = append(list, s.Backfill)
		}
	}
	return list
}

// firstBackfills returns the backfills that some new stores and outputs need if all others are complete.
func firstBackfills(m *manifest.Manifest, isNew func(*manifest.Operator) bool) []plan.Backfill {
	return backfillsOf(m, plan.FirstGeneration, func(o *manifest.Operator) int64 {
		if isNew(o) {
			return plan.FirstGeneration
		}
		return 0
	})
}

// backfillSearch fills in the Receivers and the Unreached of one table's backfill.
type backfillSearch struct {
	plan.Backfill
	manifest *manifest.Manifest
	addedIn  func(*manifest.Operator) int64
}

// follow examines each branch that begins with a receiver of an operator, and reports whether any of them gets the rows.
func (s *backfillSearch) follow(from *manifest.Operator) (isReached bool) {
	for _, o := range s.manifest.Receivers(from.Name) {
		ends := s.placesInBranch(o)
		switch {
		case o.Role == prop.LateOutput: // it receives late input records, never table rows
		case !slices.ContainsFunc(ends, s.needsRows):
		case !slices.ContainsFunc(ends, s.isOld):
			s.sendToBranch(o)
			isReached = true

		// The branch leads to both old and new places. A table's operators can forward a row to only some of their receivers. A
		// stream's operators can't tell the row from a new record, so a new place behind them simply starts with the next update.
		case o.PassesRows() && s.follow(o):
			s.Receivers[o.Name] = false // it only forwards the rows
			isReached = true
		case o.Role == prop.Repartition && from.Emits != prop.Updates: // the old places would read the rows from this topic too
			s.noteUnreached(o)
		}
	}
	return isReached
}

// placesInBranch returns the operators with a store or an output that would see a row which is sent to first. It doesn't look
// beyond a store that starts empty, because that store's results are new for everything downstream. A queue only delays the row,
// so the places behind a queue do count.
func (s *backfillSearch) placesInBranch(first *manifest.Operator) []*manifest.Operator {
	startsEmpty := func(o *manifest.Operator) bool { return o.HasState() && !s.isOld(o) }
	return slices.DeleteFunc(s.manifest.Reached(first.Name, startsEmpty), func(o *manifest.Operator) bool {
		return s.manifest.PlaceOf(o) == manifest.NoPlace || s.getsWindowsResent(o)
	})
}

// isOld reports whether an operator's place predates the backfill's generation, and so must not see the rows again. A place that a
// later generation has added is neither old nor new.
func (s *backfillSearch) isOld(o *manifest.Operator) bool { return s.addedIn(o) < s.Generation }

// isNew reports whether an operator's place was added in the backfill's generation.
func (s *backfillSearch) isNew(o *manifest.Operator) bool { return s.addedIn(o) == s.Generation }

// needsRows reports whether an operator's place is a reason for a backfill. New windows aren't, because they leave out the past.
func (s *backfillSearch) needsRows(o *manifest.Operator) bool {
	return s.isNew(o) && o.Past != prop.InWindows
}

// getsWindowsResent reports whether an operator is a keyed output of the table's windows. A correction fills it, see resend.go.
func (s *backfillSearch) getsWindowsResent(o *manifest.Operator) bool {
	return o.Output.WindowsOf == s.Store
}

// sendToBranch makes an operator and everything downstream of it receive the rows.
func (s *backfillSearch) sendToBranch(first *manifest.Operator) {
	for _, o := range s.manifest.Behind(first.Name) {
		if !s.getsWindowsResent(o) {
			s.Receivers[o.Name] = true
		}
	}
}

// noteUnreached follows the rows from an operator to the nearest stores and outputs, and lists the new ones as unreached.
func (s *backfillSearch) noteUnreached(from *manifest.Operator) {
	for _, o := range s.manifest.Receivers(from.Name) {
		if o.PassesRows() || o.Role == prop.Repartition {
			s.noteUnreached(o)
		} else if s.manifest.PlaceOf(o) != manifest.NoPlace && s.isNew(o) {
			s.Unreached = append(s.Unreached, o.Name)
		}
	}
}

// backfilledFrom returns the tables from which a new operator will be backfilled.
func (c *comparison) backfilledFrom(operator string) (stores []string) {
	for _, b := range c.backfills {
		if b.Receivers[operator] {
			stores = append(stores, b.Store)
		}
	}
	return stores
}

// findBackfills sets c.backfills, and refuses any new operator that can't be backfilled.
func (c *comparison) findBackfills() {
	c.backfills = firstBackfills(c.new, c.isAdded)
	for _, b := range c.backfills {
		for _, operator := range b.Unreached {
			c.refuse(operator, fmt.Sprintf("it is new, but the rows of store %q reach it only through a topic "+
				"whose other readers would receive them twice", b.Store), separateJoin())
		}
	}
}

// separateJoin returns the choice for a new operator that a backfill can't reach.
func separateJoin() Choice {
	return Manual("give it a separate join, using the Named option").To("fill it", KeepsData)
}
