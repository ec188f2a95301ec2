package deploy

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
)

// A store that catches up can lack two kinds of records that the undone version has processed:
//
//   - records on which the previous program fails, such as those in a format that only the newer version understands;
//   - older dead letters that were redriven while the newer version ran. They are neither in the retired rows nor in the
//     input since the deploy.
//
// The rollback's rebuild keeps both kinds in a topic of its own. After the cutover, the app redrives them into only the stores
// that have caught up. This file provides the facts for that, and package redrive moves the records.

// redrivesInto returns the redrive topics whose records can reach an operator.
func (m *Manifest) redrivesInto(o *ManifestOperator) (topics []string) {
	for _, topic := range m.topicsBefore(o) {
		if slices.Contains(m.Redrives, topic) {
			topics = append(topics, plan.RedriveTopic(m.App, topic))
		}
	}
	return topics
}

// keptRedrives returns [plan.Deployment.KeptRedrives].
func (l *Ledger) keptRedrives() plan.Offsets {
	if l.Previous == nil {
		return nil
	}
	return plan.Offsets(l.Previous.Redriven)
}

// feedersOfCatchUps returns the operators in which a failure costs a store that catches up a record, or nil if the program has
// no dead letters.
func (c *comparison) feedersOfCatchUps() (names []string) {
	if len(c.new.Redrives) == 0 {
		return nil
	}
	for _, o := range c.storesWith(CatchUp) {
		if c.new.followsRows(o) {
			continue
		}
		for _, from := range c.new.walk([]string{o.Name}, c.new.feeders) {
			names = append(names, from.Name)
		}
	}
	return names
}

// MissedRedrives describes the dead letters that the undone version has processed, and that a store may lack after catching up.
type MissedRedrives struct {
	// From and Until delimit them in the redrive topics.
	From, Until plan.Offsets
	// operators are upstream of those stores, and generation is the last one in which the previous program ran.
	operators  []string
	generation int64
}

// MissedRedrives may be called if the rebuild's scope has a LettersTopic. served has the commits of the version that is undone.
func (r *Rebuild) MissedRedrives(served Commits) MissedRedrives {
	previous := r.compared.old.Previous
	m := MissedRedrives{From: plan.Offsets(previous.Redriven), operators: r.keepsLetters, generation: previous.Generation}
	m.Until = plan.Offsets(served.cut(slices.Collect(maps.Keys(m.From))...))
	return m
}

// Includes reports whether a letter in that range counts. If the newer version has written the letter, the rebuild
// either reads its record from the input, or finds the record's earlier letter.
func (m MissedRedrives) Includes(l *plan.Letter) bool {
	return slices.Max(l.FailedIn) <= m.generation && slices.Contains(m.operators, l.Operator)
}

// Rollback describes a rollback that the app has adopted.
type Rollback struct {
	Generation int64 `json:"generation"`
	// FirstUndone is the first generation in which the newer version ran.
	FirstUndone int64 `json:"first_undone"`
}

// HasUndone reports whether a letter's record first failed in the newer version.
func (r Rollback) HasUndone(l *plan.Letter) bool {
	return r.FirstUndone <= l.FailedIn[0] && l.FailedIn[0] < r.Generation
}

// RollbackOf returns the rollback in which the app has adopted a rebuild, or false if no store has caught up in that rebuild.
func (m *Manifest) RollbackOf(rebuild string) (r Rollback, ok bool) {
	for _, s := range slices.Concat(m.Stores, m.RetiredStores) {
		e := find(m.Entries, storePlace(s.Name))
		if s.Rebuild == rebuild && e != nil && len(e.Unread) > 0 && e.Generation > r.Generation {
			r = Rollback{Generation: e.Generation, FirstUndone: e.Unread[len(e.Unread)-1].Last + 1}
		}
	}
	return r, r.Generation > 0
}

// caughtUpIn returns [plan.Recomputed.CaughtUpIn]. Each rollback has added one range to Unread, and the next range begins
// with that rollback's generation.
func (e Entry) caughtUpIn() (generations []int64) {
	if len(e.Unread) == 0 {
		return nil
	}
	for _, served := range e.Unread[1:] {
		generations = append(generations, served.First)
	}
	return append(generations, e.Generation)
}
