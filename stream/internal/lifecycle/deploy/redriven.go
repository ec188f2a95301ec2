package deploy

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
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
		names = append(names, namesOf(c.new.walk([]string{o.Name}, c.new.feeders))...)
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

// RollbackOf returns the rollback in which the app has adopted a rebuild, or false if no store has caught up in that rebuild.
// The same rebuild may have migrated other stores, which keep their earlier rollbacks.
func (m *Manifest) RollbackOf(rebuild string) (latest plan.Rollback, ok bool) {
	for _, s := range slices.Concat(m.Stores, m.RetiredStores) {
		for _, r := range m.entry(storePlace(s.Name)).Rollbacks {
			if s.Rebuild == rebuild && r.Generation > latest.Generation {
				latest = r
			}
		}
	}
	return latest, latest.Generation > 0
}
