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
	"github.com/leatlog/leat/stream/internal/manifest"
)

// No program declares the store in which a rebuild has collected an output's results. The app adopts it as a retired store,
// with a correction that empties it into the output.

// collects reports whether the deploy collects a sink's results.
func (c *Change) collects(sink *manifest.Operator) bool {
	id := c.new.Collected[c.new.PlaceOf(sink)]
	return id != "" && id != c.old.Collected[c.new.PlaceOf(sink)]
}

// collectorStore describes the store in which a sink's results were last collected.
func collectorStore(m *manifest.Manifest, sink *manifest.Operator) manifest.Store {
	id := m.Collected[m.PlaceOf(sink)]
	s := manifest.Store{
		Name:     fmt.Sprintf("results.%08x", crc32.ChecksumIEEE([]byte(string(m.PlaceOf(sink))+id))),
		Operator: sink.Name, KindLabel: sink.KindLabel, Holds: prop.HoldsNothing, Kind: state.KeyValue.String(),
		Layout: plan.CollectedFormat, Key: plan.CollectedFormat, Value: plan.CollectedFormat, Rebuild: id,
	}
	s.Changelog = plan.ChangelogTopic(m.App, state.Spec{Name: s.Name, Rebuild: id})
	hasTopic := func(o *manifest.Operator) bool { return m.TopicOf(*o) != "" }
	for _, o := range m.SendersUntil(sink.Senders(), hasTopic) {
		if hasTopic(o) {
			s.Sources = append(s.Sources, m.TopicOf(*o))
			s.Partitions = max(s.Partitions, m.PartitionsOf(m.TopicOf(*o)))
		}
	}
	slices.Sort(s.Sources)
	return s
}

// addCollectors adds the collected outputs to a rebuild, and returns the names of their sinks.
func (c *comparison) addCollectors(r *Rebuild) (sinks []string) {
	for _, sink := range c.collectedSinks() {
		c.new.Collected = merged(c.new.Collected, map[manifest.Place]string{c.new.PlaceOf(sink): r.ID})
		filters, _ := c.fixedFilters(sink)
		r.Collectors = append(r.Collectors, plan.Collector{Sink: sink.Name, Store: collectorStore(c.new, sink).Name, Filters: filters})
		sinks = append(sinks, sink.Name)
	}
	return sinks
}

// adoptCollected records the stores that the deploy's rebuild has collected, and returns their corrections.
func (s *Succession) adoptCollected() (list []manifest.Correction) {
	for _, sink := range s.new.Sinks() {
		if s.collects(sink) {
			store := collectorStore(s.new, sink)
			s.new.RetiredStores = append(s.new.RetiredStores, store)
			s.new.Put(manifest.Entry{Place: manifest.StorePlace(store.Name), Rebuilt: manifest.SomeRecords, Generation: s.new.Generation + 1, MissedUntil: plan.NoTime, End: manifest.Forgotten})
			list = append(list, manifest.Correction{Store: store.Name, Previous: store.Name, Output: s.new.PlaceOf(sink), IsCollected: true})
		}
	}
	return list
}

// canSend reports whether the program can finish an earlier program's correction with collected results. For that, the results
// must be the ones that this program would compute, and must be in the tasks that would write newer ones.
func (c *Change) canSend(earlier manifest.Correction) bool {
	sinks := c.new.SinksOf(earlier.Output)
	was := c.old.AnyStore(earlier.Store)
	if len(sinks) != 1 || was == nil || c.whyRefilled(sinks[0]) != "" {
		return false
	}
	if added, removed := c.versionsBefore(sinks[0]); len(added)+len(removed) > 0 || c.isRollback() {
		return false
	}
	now := collectorStore(c.new, sinks[0])
	return now.Name == was.Name && slices.Equal(now.Sources, was.Sources)
}

// abandonedCollections warns of the collected results that the deploy neither sends nor collects again.
func (c *comparison) abandonedCollections() {
	for _, correction := range c.old.Corrections {
		isFinished := c.history != nil && !isPending(correction, c.old, c.history.Commits)
		if !correction.IsCollected || isFinished || c.canSend(correction) {
			continue
		}
		for _, sink := range c.new.SinksOf(correction.Output) {
			if !c.collects(sink) {
				c.add(Safe, sink.Name, "", "if the app is still correcting this output, the remaining rows will stay as they are",
					"wait until no task is correcting, or "+laterAdvice(sink))
			}
		}
	}
}

// collectedBackfill returns the backfill that empties a collector's store into its output, or false if either is gone.
func collectedBackfill(c manifest.Correction, m *manifest.Manifest) (plan.Backfill, bool) {
	s := m.AnyStore(c.Store)
	sinks := m.SinksOf(c.Output)
	if s == nil || len(sinks) == 0 {
		return plan.Backfill{}, false
	}
	return plan.Backfill{
		Generation: c.Generation, Store: s.Name, Corrects: string(c.Output), Receivers: map[string]bool{sinks[0].Name: true},
		Previous:  &state.Spec{Name: s.Name, Rebuild: s.Rebuild},
		Collected: &plan.Collected{Sink: sinks[0].Name, Partitions: s.Partitions}, AwaitsInput: awaitsInput(m, c.Generation),
	}, true
}

// collectedTables returns the collectors' stores for [Rebuild.Tables].
func (c *comparison) collectedTables() (tables []rowdiff.Table) {
	for _, sink := range c.collectedSinks() {
		s := collectorStore(c.new, sink)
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
		store := collectorStore(c.new, sink).Name
		var found obstacle
		switch lost := c.countLostBefore(sink, rebuilt); {
		case rows[store].Contested > 0:
			found = because("several partitions write the same row, so an old result could replace a newer one").
				unless("key the stream like the rows, add a Repartition, and " + laterAdvice(sink))
		case slices.ContainsFunc(c.new.InputsOf(sink), wasOvertaken):
			found = because("retention has overtaken the rebuild, so an old result could replace a newer one").unless(laterAdvice(sink))
		case lost > 0 && c.hasRows(sink) && !c.mayOverwrite(sink):
			found = because("%d records that the app had processed fail in this program", lost).
				unless("to do without them, " + laterAdvice(sink) + ".FromRetained()")
		default:
			continue
		}
		f := &manifest.Finding{MissedUntil: plan.NoTime}
		f.Withheld = describeOutputs(c.new, sink) + " receives only future results, " + found.explained()
		v.Findings[store] = f
		v.Summary = append(v.Summary, describeFinding(f, store))
		v.LacksRecords = true
	}
}

// countLostBefore counts the records that fail on their way to an output in the rebuild, but didn't in the app.
func (c *comparison) countLostBefore(sink *manifest.Operator, rebuilt Commits) int64 {
	failed := failuresBefore(c.new, sink, rebuilt).Where(func(origin string, _ checkpoint.FailureSpan) bool {
		return origin == inOperators || c.hasRead(origin)
	})
	known := failuresBefore(c.new, sink, c.history.Commits)
	if earlier := c.old.SinksOf(c.new.PlaceOf(sink)); len(earlier) == 1 { // the operators' default names may have changed
		known = failuresBefore(c.old, earlier[0], c.history.Commits)
	}
	return max(0, failed.Beyond(known)-c.recordsLeft)
}

// withhold cancels the correction that would send a collector's store.
func withhold(m *manifest.Manifest, store string) {
	i := slices.IndexFunc(m.Corrections, func(c manifest.Correction) bool { return c.Store == store })
	if p := m.Previous; p != nil {
		p.Overwritten = slices.DeleteFunc(p.Overwritten, func(place manifest.Place) bool { return place == m.Corrections[i].Output })
	}
	m.Corrections = slices.Delete(m.Corrections, i, i+1)
}
