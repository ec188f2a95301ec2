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
func (d draft) noteCollected(rebuilds map[string]string) {
	d.Collected = nil
	for _, sink := range d.sinks() {
		if place := d.place(sink); rebuilds[place] != "" {
			d.Collected = merged(d.Collected, map[string]string{place: rebuilds[place]})
		}
	}
}

// collects reports whether the deploy collects a sink's results.
func (c *Change) collects(sink *ManifestOperator) bool {
	id := c.new.Collected[c.new.place(sink)]
	return id != "" && id != c.old.Collected[c.new.place(sink)]
}

// collectorStore describes the store in which a sink's results were last collected.
func (d *Description) collectorStore(sink *ManifestOperator) ManifestStore {
	id := d.Collected[d.place(sink)]
	s := ManifestStore{
		Name:     fmt.Sprintf("results.%08x", crc32.ChecksumIEEE([]byte(d.place(sink)+id))),
		Operator: sink.Name, KindLabel: sink.KindLabel, Holds: prop.HoldsNothing, Kind: state.KeyValue.String(),
		Layout: plan.CollectedFormat, Key: plan.CollectedFormat, Value: plan.CollectedFormat, Rebuild: id,
	}
	s.Changelog = plan.ChangelogTopic(d.App, state.Spec{Name: s.Name, Rebuild: id})
	hasTopic := func(o *ManifestOperator) bool { return d.topicOf(*o) != "" }
	for _, o := range d.sendersUntil(sink.senders(), hasTopic) {
		if hasTopic(o) {
			s.Sources = append(s.Sources, d.topicOf(*o))
			s.Partitions = max(s.Partitions, d.partitionsOf(d.topicOf(*o)))
		}
	}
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
func (s *Succession) adoptCollected() (list []Correction) {
	for _, sink := range s.new.sinks() {
		if s.collects(sink) {
			store := s.new.collectorStore(sink)
			s.new.RetiredStores = append(s.new.RetiredStores, store)
			s.new.put(Entry{Place: storePlace(store.Name), Rebuilt: SomeRecords, Generation: s.new.Generation + 1, MissedUntil: plan.NoTime, End: Forgotten})
			list = append(list, Correction{Store: store.Name, Previous: store.Name, Output: s.new.place(sink), IsCollected: true})
		}
	}
	return list
}

// canSend reports whether the program can finish an earlier program's correction with collected results. For that, the results
// must be the ones that this program would compute, and must be in the tasks that would write newer ones.
func (c *Change) canSend(earlier Correction) bool {
	sinks := c.new.sinksOf(earlier.Output)
	was := c.old.anyStore(earlier.Store)
	if len(sinks) != 1 || was == nil || c.whyRefilled(sinks[0]) != "" {
		return false
	}
	if added, removed := c.versionsBefore(sinks[0]); len(added)+len(removed) > 0 || c.isRollback() {
		return false
	}
	now := c.new.collectorStore(sinks[0])
	return now.Name == was.Name && slices.Equal(now.Sources, was.Sources)
}

// abandonedCollections warns of the collected results that the deploy neither sends nor collects again.
func (c *comparison) abandonedCollections() {
	for _, correction := range c.old.Corrections {
		isFinished := c.history != nil && !correction.isPending(c.old, c.history.Commits)
		if !correction.IsCollected || isFinished || c.canSend(correction) {
			continue
		}
		for _, sink := range c.new.sinksOf(correction.Output) {
			if !c.collects(sink) {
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
		Collected: &plan.Collected{Sink: sinks[0].Name, Partitions: s.Partitions}, AwaitsInput: m.awaitsInput(c.Generation),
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
		f.Withheld = c.new.describeOutputs(sink) + " receives only future results, " + found.explained()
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
func (l *Ledger) withhold(store string) {
	i := slices.IndexFunc(l.Corrections, func(c Correction) bool { return c.Store == store })
	if p := l.Previous; p != nil {
		p.Overwritten = slices.DeleteFunc(p.Overwritten, func(place string) bool { return place == l.Corrections[i].Output })
	}
	l.Corrections = slices.Delete(l.Corrections, i, i+1)
}
