package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
)

// A rebuild rereads the records that have become dead letters. This file tells tasks which operators must skip such a
// record if it is redriven later, and whether skipping could lose anything. See rebuilt.go in topology/internal/run.

// recomputed returns [plan.Deployment.Recomputed].
func (m *Manifest) recomputed() map[string]plan.Recomputed {
	all := map[string]plan.Recomputed{}
	for i := range m.Operators {
		o := &m.Operators[i]
		e := find(m.Entries, m.place(o))
		if e == nil || e.Rebuilt == NotRebuilt || m.followsRows(o) {
			continue
		}
		writers := []string{o.Name}
		if o.Role == prop.Store {
			writers = m.dependencies(o)
		}
		for _, writer := range writers {
			if e.Generation > all[writer].Generation {
				doubt := m.doubtAbout(find(m.Operators, writer), e.Generation)
				all[writer] = plan.Recomputed{Generation: e.Generation, Doubt: doubt, Unread: e.Unread}
			}
		}
	}
	return all
}

// unreadAfterCatchUp returns [Entry.Unread] for a store that continues from the previous program's rows. It accepts the same dead
// letters as the retired store did.
func (m *Manifest) unreadAfterCatchUp(store string) []plan.Generations {
	retired := m.entryOfPrevious(store)
	served := plan.Generations{Last: m.Previous.Generation}
	if retired.Rebuilt != NotRebuilt {
		served.First = retired.Generation
	}
	return append(slices.Clip(retired.Unread), served)
}

// redrivesInto returns the redrive topics whose records can reach an operator.
func (d *Description) redrivesInto(o *ManifestOperator) (topics []string) {
	for _, topic := range d.topicsBefore(o) {
		if slices.Contains(d.Redrives, topic) {
			topics = append(topics, plan.RedriveTopic(d.App, topic))
		}
	}
	return topics
}

// followsRows reports whether an operator's store mirrors other tables' rows. Each update replaces the previous one, so
// the store can't count anything twice, and must never skip an update.
func (d *Description) followsRows(o *ManifestOperator) bool {
	return o.CopyOf != "" || len(d.derivedFrom(o)) > 0
}

// doubtAbout returns the [plan.Recomputed.Doubt] for an operator that was rebuilt in a generation. If it skips a record,
// so does everything downstream.
func (m *Manifest) doubtAbout(writer *ManifestOperator, generation int64) string {
	var doubts []string
	skipping := m.placesBehind(writer.Name)
	for _, o := range m.where(func(o *ManifestOperator) bool { return slices.Contains(skipping, m.place(o)) }) {
		e := find(m.Entries, m.place(o))
		if e == nil || m.followsRows(o) {
			continue
		}
		remedy := "raise its topology.Version"
		if o.Role == prop.Sink {
			remedy = "write to a new topic with topology.WithHistory()"
		}
		switch {
		case len(m.tablesIn(e.Place)) > 0: // the output has an unwindowed table's rows, which the deploy has corrected
		case e.Rebuilt == NotRebuilt || e.Generation < generation:
			doubts = append(doubts, e.Place+" may lack the record's results, because a rebuild doesn't repeat past results: add them by hand if you need them")
		case e.Rebuilt == SomeRecords:
			doubts = append(doubts, e.Place+" includes the record unless it had expired or failed in the rebuild too: "+
				"if you fixed the error only after the rebuild, "+remedy)
		}
	}
	return clauses(doubts...)
}
