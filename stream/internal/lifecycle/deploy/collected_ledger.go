package deploy

import (
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/rowdiff"
)

// No program declares the store in which a rebuild has collected an output's results. The app adopts it as a retired store,
// with a correction that empties it into the output.

// noteCollected sets Collected from the result of [Manifest.Rebuilds].
func (m *Manifest) noteCollected(rebuilds map[string]string) {
	m.Collected = nil
	for _, sink := range m.sinks() {
		if place := m.place(sink); rebuilds[place] != "" {
			m.Collected = merged(m.Collected, map[string]string{place: rebuilds[place]})
		}
	}
}

// collects reports whether the deploy from old to m collects a sink's results.
func (m *Manifest) collects(sink *ManifestOperator, old *Manifest) bool {
	id := m.Collected[m.place(sink)]
	return id != "" && id != old.Collected[m.place(sink)]
}

// collectorStore describes the store in which a sink's results were last collected.
func (m *Manifest) collectorStore(sink *ManifestOperator) ManifestStore {
	id := m.Collected[m.place(sink)]
	s := ManifestStore{
		Name:     fmt.Sprintf("results.%08x", crc32.ChecksumIEEE([]byte(m.place(sink)+id))),
		Operator: sink.Name, KindLabel: sink.KindLabel, Holds: prop.HoldsNothing, Kind: state.KeyValue.String(),
		Layout: plan.CollectedFormat, Key: plan.CollectedFormat, Value: plan.CollectedFormat, Rebuild: id,
	}
	s.Changelog = plan.ChangelogTopic(m.App, state.Spec{Name: s.Name, Rebuild: id})
	m.walk(sink.senders(), func(o *ManifestOperator) []string {
		topic := m.topicOf(*o)
		if topic == "" {
			return o.senders()
		}
		s.Sources = append(s.Sources, topic)
		s.Partitions = max(s.Partitions, m.partitionsOf(topic))
		return nil
	})
	slices.Sort(s.Sources)
	return s
}

// addCollectors adds the collected outputs to a rebuild, and returns the names of their sinks.
func (c *comparison) addCollectors(r *Rebuild) (sinks []string) {
	for _, sink := range c.collectedSinks() {
		c.new.Collected = merged(c.new.Collected, map[string]string{c.new.place(sink): r.ID})
		filters, _ := c.fixedFilters(sink)
		r.Collectors = append(r.Collectors, plan.Collector{Sink: sink.Name, Store: c.new.collectorStore(sink).Name, Filters: filters})
		sinks = append(sinks, sink.Name)
	}
	return sinks
}

// adoptCollected records the stores that the deploy's rebuild has collected, and returns their corrections.
func (m *Manifest) adoptCollected(old *Manifest) (list []Correction) {
	for _, sink := range m.sinks() {
		if m.collects(sink, old) {
			s := m.collectorStore(sink)
			m.RetiredStores = append(m.RetiredStores, s)
			m.put(Entry{Place: storePlace(s.Name), Rebuilt: SomeRecords, Generation: m.Generation + 1, MissedUntil: plan.NoTime, End: Forgotten})
			list = append(list, Correction{Store: s.Name, Previous: s.Name, Output: m.place(sink), IsCollected: true})
		}
	}
	return list
}

// canSend reports whether the program can finish an earlier program's correction with collected results. For that, the results
// must be the ones that this program would compute, and must be in the tasks that would write newer ones.
func (m *Manifest) canSend(c Correction, old *Manifest) bool {
	sinks := m.sinksOf(c.Output)
	was := old.anyStore(c.Store)
	if len(sinks) != 1 || was == nil || m.whyRefilled(sinks[0], old) != "" {
		return false
	}
	change := &comparison{old: old, new: m}
	if added, removed := change.versionsBefore(sinks[0]); len(added)+len(removed) > 0 || change.isRollback() {
		return false
	}
	now := m.collectorStore(sinks[0])
	return now.Name == was.Name && slices.Equal(now.Sources, was.Sources)
}

// abandonedCollections warns of the collected results that the deploy neither sends nor collects again.
func (c *comparison) abandonedCollections() {
	for _, correction := range c.old.Corrections {
		isFinished := c.history != nil && !correction.isPending(c.old, c.history.Commits)
		if !correction.IsCollected || isFinished || c.new.canSend(correction, c.old) {
			continue
		}
		for _, sink := range c.new.sinksOf(correction.Output) {
			if !c.new.collects(sink, c.old) {
				c.add(Safe, sink.Name, "", "if the app is still correcting this output, the remaining rows will stay as they are",
					"wait until no task is correcting, or "+laterAdvice(sink))
			}
		}
	}
}

// collectedBackfill returns the backfill that empties a collector's store into its output, or false if either is gone.
func (c Correction) collectedBackfill(m *Manifest) (plan.Backfill, bool) {
	s := m.anyStore(c.Store)
	sinks := m.sinksOf(c.Output)
	if s == nil || len(sinks) == 0 {
		return plan.Backfill{}, false
	}
	return plan.Backfill{
		Generation: c.Generation, Store: s.Name, Corrects: c.Output, Receivers: map[string]bool{sinks[0].Name: true},
		Previous:  &state.Spec{Name: s.Name, Rebuild: s.Rebuild},
		Collected: &plan.Collected{Sink: sinks[0].Name, Partitions: s.Partitions},
	}, true
}

// collectedTables returns the collectors' stores for [Rebuild.Tables].
func (c *comparison) collectedTables() (tables []rowdiff.Table) {
	for _, sink := range c.collectedSinks() {
		s := c.new.collectorStore(sink)
		tables = append(tables, rowdiff.Table{Store: s.Name, Partitions: s.Partitions, Changelogs: [2]string{rowdiff.Rebuilt: s.Changelog}, IsCollected: true})
	}
	return tables
}

// verifyCollected adds a finding for each output whose collected results could replace better ones.
func (c *comparison) verifyCollected(v *Verification, rebuilt Commits, rows map[string]rowdiff.Counts) {
	wasOvertaken := func(topic string) bool {
		return c.history.Losses[topic].Beginning && rebuilt.hasGap(topic, checkpoint.Midway)
	}
	for _, sink := range c.collectedSinks() {
		store := c.new.collectorStore(sink).Name
		var found obstacle
		switch lost := c.countLostBefore(sink, rebuilt); {
		case rows[store].Contested > 0:
			found = because("several partitions write the same row, so an old result could replace a newer one").
				unless("key the stream like the rows, add a Repartition, and " + laterAdvice(sink))
		case slices.ContainsFunc(c.new.inputsOf(sink), wasOvertaken):
			found = because("retention has overtaken the rebuild, so an old result could replace a newer one").unless(laterAdvice(sink))
		case lost > 0 && c.hasRows(sink) && !c.mayOverwrite(sink):
			found = because("%d records that the app had processed fail in this program", lost).
				unless("to do without them, " + laterAdvice(sink) + ".FromRetained()")
		default:
			continue
		}
		f := &Finding{MissedUntil: plan.NoTime}
		f.Withheld = c.new.describeOutputs([]*ManifestOperator{sink}) + " receives only future results, " + found.explained()
		v.Findings[store] = f
		v.Summary = append(v.Summary, f.describe(store))
		v.LacksRecords = true
	}
}

// countLostBefore counts the records that fail on their way to an output in the rebuild, but didn't in the app.
func (c *comparison) countLostBefore(sink *ManifestOperator, rebuilt Commits) int64 {
	failed := c.new.failuresBefore(sink, rebuilt).where(func(origin string, _ checkpoint.FailureSpan) bool {
		return origin == inOperators || c.hasRead(origin)
	})
	known := c.new.failuresBefore(sink, c.history.Commits)
	if earlier := c.old.sinksOf(c.new.place(sink)); len(earlier) == 1 { // the operators' default names may have changed
		known = c.old.failuresBefore(earlier[0], c.history.Commits)
	}
	return max(0, failed.beyond(known)-c.recordsLeft)
}

// withhold cancels the correction that would send a collector's store.
func (m *Manifest) withhold(store string) {
	i := slices.IndexFunc(m.Corrections, func(c Correction) bool { return c.Store == store })
	if p := m.Previous; p != nil {
		p.Overwritten = slices.DeleteFunc(p.Overwritten, func(place string) bool { return place == m.Corrections[i].Output })
	}
	m.Corrections = slices.Delete(m.Corrections, i, i+1)
}
