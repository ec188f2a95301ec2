package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// A rebuild rereads the records that have become dead letters. This file tells tasks which operators must skip such a
// record if it is redriven later, and whether skipping could lose anything. See rebuilt.go in topology/internal/run.

// recomputedOperators returns [plan.Deployment.Recomputed].
func recomputedOperators(m *manifest.Manifest) map[string]plan.Recomputed {
	all := map[string]plan.Recomputed{}
	for i := range m.Operators {
		o := &m.Operators[i]
		e := m.RecordedEntry(m.PlaceOf(o))
		if e == nil || e.Rebuilt == manifest.NotRebuilt || followsRows(m, o) {
			continue
		}
		writers := []string{o.Name}
		if o.Role == prop.Store {
			writers = m.Dependencies(o)
		}
		for _, writer := range writers {
			if e.Generation > all[writer].Generation {
				doubt := doubtAbout(m, m.Operator(writer), e.Generation)
				all[writer] = plan.Recomputed{Generation: e.Generation, Doubt: doubt, Unread: e.Unread}
			}
		}
	}
	return all
}

// unreadAfterCatchUp returns [manifest.Entry.Unread] for a store that continues from the previous program's rows. It accepts the same dead
// letters as the retired store did.
func unreadAfterCatchUp(m *manifest.Manifest, store string) []plan.Generations {
	retired := entryOfPrevious(m, store)
	served := plan.Generations{Last: m.Previous.Generation}
	if retired.Rebuilt != manifest.NotRebuilt {
		served.First = retired.Generation
	}
	return append(slices.Clip(retired.Unread), served)
}

// redrivesInto returns the redrive topics whose records can reach an operator.
func redrivesInto(m *manifest.Manifest, o *manifest.Operator) (topics []string) {
	for _, topic := range m.TopicsBefore(o) {
		if slices.Contains(m.Redrives, topic) {
			topics = append(topics, plan.RedriveTopic(m.App, topic))
		}
	}
	return topics
}

// followsRows reports whether an operator's store mirrors other tables' rows. Each update replaces the previous one, so
// the store can't count anything twice, and must never skip an update.
func followsRows(m *manifest.Manifest, o *manifest.Operator) bool {
	return o.CopyOf != "" || len(m.DerivedFrom(o)) > 0
}

// doubtAbout returns the [plan.Recomputed.Doubt] for an operator that was rebuilt in a generation. If it skips a record,
// so does everything downstream.
func doubtAbout(m *manifest.Manifest, writer *manifest.Operator, generation int64) string {
	var doubts []string
	skipping := placesBehind(m, writer.Name)
	for _, o := range m.Where(func(o *manifest.Operator) bool { return slices.Contains(skipping, m.PlaceOf(o)) }) {
		e := m.RecordedEntry(m.PlaceOf(o))
		if e == nil || followsRows(m, o) {
			continue
		}
		remedy := "raise its topology.Version"
		if o.Role == prop.Sink {
			remedy = "write to a new topic with topology.WithHistory()"
		}
		switch {
		case len(tablesIn(m, e.Place)) > 0: // the output has an unwindowed table's rows, which the deploy has corrected
		case e.Rebuilt == manifest.NotRebuilt || e.Generation < generation:
			doubts = append(doubts, string(e.Place)+" may lack the record's results, because a rebuild doesn't repeat past results: add them by hand if you need them")
		case e.Rebuilt == manifest.SomeRecords:
			doubts = append(doubts, string(e.Place)+" includes the record unless it had expired or failed in the rebuild too: "+
				"if you fixed the error only after the rebuild, "+remedy)
		}
	}
	return clauses(doubts...)
}
