package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
)

// When a cluster is restored from a backup, an app's stores and topics go back together, but its sinks' targets don't.
//
// Suppose that a table has the rows a and b at the restored instant. Afterwards the app deleted a and added c, so the
// target has b and c. The first start on the restored cluster adds a [Correction], which sends a and b again. The sink
// then deletes the rows that the correction hasn't sent, which removes c. We call that a sweep.

// Restore records that an app has continued on a cluster that was restored from a backup.
type Restore struct {
	// Cluster is the restored cluster's ID.
	Cluster string `json:"cluster"`
	// Sinks has the sinks whose targets may be ahead of their topics, by topic.
	Sinks map[string]Convergence `json:"sinks,omitempty"`
}

// Convergence says how closely a sink's target can be brought back to the app's results after a restore.
type Convergence string

// The values of Convergence.
const (
	// Continues means that the target only receives new results.
	Continues Convergence = "continues"
	// Resent means that the target receives a table's rows again. It keeps its other rows, because they may be correct
	// results that the table has forgotten, such as those of closed windows.
	Resent Convergence = "resent"
	// Swept means that the target receives all rows that it should have, so any others can be deleted.
	Swept Convergence = "swept"
)

// Convergences returns what would happen to each sink if the deploy were the first on a restored cluster, by topic.
func (c *Change) Convergences() map[string]Convergence {
	all := map[string]Convergence{}
	for _, sink := range c.new.sinks() {
		switch tables := c.resentTables(sink); {
		case sink.Calls != prop.ForEffects: // a topic is restored with the cluster
		case len(tables) == 0:
			all[c.new.topicOf(*sink)] = Continues
		case c.new.holdsOnlyRowsOf(sink, tables):
			all[c.new.topicOf(*sink)] = Swept
		default:
			all[c.new.topicOf(*sink)] = Resent
		}
	}
	return all
}

// resentTables returns the tables whose rows a sink receives again after a restore.
func (c *Change) resentTables(sink *ManifestOperator) []*ManifestOperator {
	if sink.Calls != prop.ForEffects || !c.old.hasPlace(c.new.place(sink)) {
		return nil
	}
	return slices.DeleteFunc(c.new.tablesOfKeyed(sink), func(table *ManifestOperator) bool { return find(c.old.Stores, table.Store) == nil })
}

// tablesOfKeyed returns the tables that can send their rows to a sink again. It returns nil unless the sink's output is keyed.
func (d *Description) tablesOfKeyed(sink *ManifestOperator) []*ManifestOperator {
	canResend := func(table *ManifestOperator) bool {
		switch {
		case !d.isKeyed(sink) || !slices.Contains(d.correctedFrom(table), sink):
			return false
		case sink.Output.WindowsOf == table.Store || d.mappedTable(sink) == table:
			return true
		}
		return !table.Final() && d.whyCannotResend(table, sink) == ""
	}
	return slices.DeleteFunc(d.storeOperators(), func(table *ManifestOperator) bool { return !canResend(table) })
}

// holdsOnlyRowsOf reports whether resending some tables repeats every row that a sink's target should have.
func (d *Description) holdsOnlyRowsOf(sink *ManifestOperator, tables []*ManifestOperator) bool {
	for _, table := range tables {
		s := find(d.Stores, table.Store)
		mayForgetRows := s.Windows != nil || s.TTL.MS != 0 || s.Changelog == "" || s.Kind == state.Events.String()
		if mayForgetRows || !slices.Contains(d.tablesWrittenTo(sink), table) {
			return false
		}
	}
	path := d.pathTo(sink)
	covered := slices.Concat(tables, path)
	for _, o := range path {
		hasOtherRecords := o.Role == prop.Source || lacks(covered, d.named(o.senders()))
		if hasOtherRecords || o.onlyHolds() { // a row that is being held wouldn't reach the sink before the sweep
			return false
		}
	}
	return !sink.Output.NoDeletes
}

// continueRestore sets Ledger.Restore. On the first start after a restore, it also adds the corrections for the sinks,
// and reports whether there are any.
func (s *Succession) continueRestore() (needsGeneration bool) {
	if s.RestoredTo == "" {
		s.new.Restore = s.remainderOfRestore()
		return false
	}
	s.new.Restore = Restore{Cluster: s.RestoredTo, Sinks: merged(nil, s.Convergences())}
	for _, sink := range s.new.sinks() {
		for _, table := range s.resentTables(sink) {
			needsGeneration = true
			c := Correction{Generation: s.new.Generation + 1, Store: table.Store, Output: s.new.place(sink)}
			sendsAllRows := func(other Correction) bool {
				return other.Generation == c.Generation && other.Store == c.Store && other.Output == c.Output && other.Previous == ""
			}
			if !slices.ContainsFunc(s.new.Corrections, sendsAllRows) {
				s.new.Corrections = append(s.new.Corrections, c)
			}
		}
	}
	return needsGeneration
}

// remainderOfRestore returns the part of an earlier restore that still applies. The app may be deployed again before a
// sink has been swept, and the sweep must not delete rows on the strength of a correction that was never completed.
func (s *Succession) remainderOfRestore() Restore {
	remainder := Restore{Cluster: s.old.Restore.Cluster}
	if len(s.old.Restore.Sinks) == 0 {
		return remainder
	}
	now := s.Convergences()
	for topic, convergence := range s.old.Restore.Sinks {
		if now[topic] == "" || find(s.old.Repartitions, topic) == nil {
			continue
		}
		if convergence == Swept {
			convergence = now[topic]
		}
		remainder.Sinks = merged(remainder.Sinks, map[string]Convergence{topic: convergence})
	}
	return remainder
}

// IsCorrectingSink reports whether some task has yet to send a table's rows to a sink's topic.
func (m *Manifest) IsCorrectingSink(topic string, commits Commits) bool {
	return slices.ContainsFunc(m.sinks(), func(sink *ManifestOperator) bool {
		return m.topicOf(*sink) == topic && len(m.unfinishedCorrections(m.place(sink), commits)) > 0
	})
}
