package deploy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// This file defines where an operator starts when it is added to an app that has already processed records, and isn't
// rebuilt.
//
// Suppose that the app has a table of customers, and the deploy adds a count by city. If the count received only
// future updates, it would never include a customer who doesn't change again. So each task first sends its table's
// existing rows to the new operators. That is a backfill.
//
// A stream has no rows, so a new operator downstream of it starts with the next unprocessed record. An hourly count
// that starts at 12:40 would see only a third of its first hour, so it skips the windows that had already begun.
//
// In both cases, all tasks must switch at the same moment. Programs with different stores or outputs therefore never
// run together, see [Description.Structure]. During the handover, the previous program can no longer
// commit, and one new process records an [Entry] in the ledger. Each such deploy has a number, its generation.
// A task commits its backfill progress along with its offsets (see [checkpoint.Deployed]), so a crash neither skips
// nor repeats a row.

// Commits holds an app's committed offsets, by topic and partition. Partitions without a commit have the zero value.
type Commits map[string][]checkpoint.Commit

// Add adds the offset of a partition.
func (c Commits) Add(topic string, partition int32, offset int64, saved checkpoint.Checkpoint) {
	for int(partition) >= len(c[topic]) {
		c[topic] = append(c[topic], checkpoint.Commit{})
	}
	c[topic][partition] = checkpoint.Commit{Offset: offset, Checkpoint: saved}
}

// all returns the commits of all topics, in any order.
func (c Commits) all() []checkpoint.Commit { return slices.Concat(slices.Collect(maps.Values(c))...) }

// Has reports whether a partition has a commit. An offset of 0 counts only if a task has committed it.
func (c Commits) Has(topic string, partition int32) bool {
	commit := c.At(topic, partition)
	return commit.Offset > 0 || commit.Checkpoint.Task.Commits > 0
}

// HasRead reports whether a task has committed in a topic since the last reset.
func (c Commits) HasRead(topic string) bool {
	return slices.ContainsFunc(c[topic], func(one checkpoint.Commit) bool { return one.Checkpoint.Task.Commits > 0 })
}

// OfTask returns a task's newest checkpoint, given its source topics and partition.
func (c Commits) OfTask(topics []string, partition int) checkpoint.Checkpoint {
	latest := checkpoint.Initial()
	turn := latest.Task.LatestTurn
	for _, topic := range topics {
		saved := c.At(topic, int32(partition)).Checkpoint
		if saved.Task.Commits > latest.Task.Commits {
			latest = saved
		}
		if saved.Task.Commits > 0 && saved.Task.LatestTurn.Compare(&turn) > 0 { // a source that lags saves its own turn
			turn = saved.Task.LatestTurn
		}
	}
	latest.Task.LatestTurn = turn
	return latest
}

// FollowReset reports whether the app was just reset: some offsets were committed by the reset, and no task has
// replaced them yet.
func (c Commits) FollowReset() bool {
	return slices.ContainsFunc(c.all(), func(one checkpoint.Commit) bool {
		return one.Checkpoint.Task.Commits == 0 && one.Checkpoint.TopicID != [16]byte{}
	})
}

// renewed returns the sink topics that Leat 0.1 has deleted in a reset or a restore, according to the checkpoints.
func (c Commits) renewed() (topics checkpoint.NameSet) {
	for _, commit := range c.all() {
		topics = topics.Union(commit.Checkpoint.Reset.Renewed)
	}
	return topics
}

// reached returns the greatest event time that the readers of some topics have reached, or NoTime.
func (c Commits) reached(topics []string) int64 {
	time := int64(plan.NoTime)
	for _, topic := range topics {
		for _, commit := range c[topic] {
			if n := &commit.Checkpoint; n.Task.Commits > 0 && n.Task.StreamTime != plan.NoTime { // timers and windows can be ahead of the records
				time = max(time, n.Task.StreamTime, n.Task.LatestTurn.Time, n.Input.Reached, n.Input.Applied().Time)
			}
		}
	}
	return time
}

// hold reports whether any checkpoint lists a store as holding unfinished work.
func (c Commits) hold(store string) bool {
	return slices.ContainsFunc(c.all(), func(one checkpoint.Commit) bool { return one.Checkpoint.Work.Holding.Contains(store) })
}

// place identifies an operator's store or output as "store NAME" or "topic NAME". It returns "" if the operator has
// neither.
func (d *Description) place(o *ManifestOperator) string {
	switch {
	case o.Store != "":
		return storePlace(o.Store)
	case o.Role == prop.Sink:
		return "topic " + d.topicOf(*o)
	}
	return ""
}

// topicsBefore returns the inputs and the repartition topics whose records reach an operator.
func (d *Description) topicsBefore(o *ManifestOperator) (topics []string) {
	for _, from := range d.reaching(o) {
		if topic := d.topicOf(*from); topic != "" {
			topics = append(topics, topic)
		}
	}
	slices.Sort(topics)
	return topics
}

// isAdded reports whether an operator's store starts empty, or its output is new or receives an additional table.
// Rebuilt stores and outputs don't count, because they are as complete as if they had always existed.
func (c *Change) isAdded(o *ManifestOperator) bool {
	if o.Store != "" {
		return (c.old.anyStore(o.Store) == nil || c.discardsRows(o.Store)) && !c.isRebuilt(o.Store)
	}
	switch place := c.new.place(o); {
	case place == "", c.previousTable(place) != nil, c.catchUp(o) != nil, c.resumesAppending(o):
		return false
	case !c.old.hasPlace(place):
		return !o.WithHistory
	default:
		return lacks(c.old.tablesBefore(place), c.new.tablesIn(place)) && !c.switches(o)
	}
}

func (d *Description) hasPlace(place string) bool {
	return slices.ContainsFunc(d.Operators, func(o ManifestOperator) bool { return d.place(&o) == place })
}

// addedBefore returns the operators upstream of o whose stores start empty.
func (c *Change) addedBefore(o *ManifestOperator) []*ManifestOperator {
	return slices.DeleteFunc(c.new.walk(o.senders(), (*ManifestOperator).senders), func(before *ManifestOperator) bool {
		return before.Store == "" || !c.isAdded(before)
	})
}

// droppedInputs returns the topics of the sources that used to feed an operator, and that the new program declares as dropped. Their
// replacements don't repeat their records, so a store that starts empty has missed those records.
func (c *Change) droppedInputs(o *ManifestOperator) (topics []string) {
	was := find(c.old.Operators, o.Name)
	if was == nil {
		return nil
	}
	for _, input := range c.old.feedsBefore(was) {
		if slices.Contains(c.new.Dropped, input.Feed) && slices.Contains(c.old.inputsFeeding(was), input.Topic) {
			topics = append(topics, input.Topic)
		}
	}
	return topics
}

// missedUntil returns the latest event time at which an added operator may miss a record, given that its inputs were
// already processed up to time.
func (c *Change) missedUntil(o *ManifestOperator, time int64) int64 {
	for _, first := range c.addedBefore(o) { // a new join lacks the pairs whose first record it has missed
		if first.Windows != nil && time != plan.NoTime {
			time = first.Windows.PartialUntil(time)
		}
	}
	return time
}

// backfilled returns the generation up to which all tasks have done their backfills.
func (m *Manifest) backfilled(commits Commits) int64 {
	least := m.Generation
	for i := range m.Stores {
		least = min(least, m.backfilledIn(&m.Stores[i], commits))
	}
	return least
}

// backfilledIn returns the generation up to which all of a store's tasks have done their backfills. A task that has never
// committed has done none, although it may have the rows of a rebuilt store.
func (m *Manifest) backfilledIn(s *ManifestStore, commits Commits) int64 {
	least := m.Generation
	sources := slices.DeleteFunc(slices.Clone(s.Sources), func(topic string) bool {
		return slices.ContainsFunc(s.Sources, func(source string) bool { return topic == plan.RedriveTopic(m.App, source) })
	})
	for partition := range int(s.Partitions) {
		if commits.OfTask(sources, partition).Task.Commits == 0 {
			return 0
		}
	}
	for _, topic := range sources {
		for _, c := range commits[topic] {
			if c.Checkpoint.Task.Commits > 0 {
				least = min(least, c.Checkpoint.Work.Deployed.Backfilled)
			}
		}
	}
	return least
}

// Deployment returns the deploy history in the form that tasks need. m must come from [Change.Succeed].
func (m *Manifest) Deployment() *plan.Deployment {
	d := &plan.Deployment{Generation: m.Generation, Began: map[string]int64{}, Ranks: m.Ranks, Rebuilt: m.RebuiltTurns}
	d.Incomplete = m.incomplete
	d.Recomputed = m.recomputed()
	d.Preloaded = m.Preloaded()
	d.RebuiltIn = map[string]int64{}
	d.InFlight = map[string][]plan.InFlight{}
	for _, t := range m.Repartitions {
		d.InFlight[t.Topic] = t.InFlight
	}
	for _, c := range m.Corrections { // corrections run first, because they bypass the caches that a backfill can fill
		if b, needed := c.backfill(m); needed {
			d.Backfills = append(d.Backfills, b)
		}
	}
	added := map[string]int64{}
	for _, e := range m.Entries {
		store, isStore := e.store()
		if isStore && e.Rebuilt != NotRebuilt {
			d.RebuiltIn[store] = max(e.Generation, plan.FirstGeneration)
		}
		if isStore && e.Join != (plan.JoinChange{}) {
			d.ChangedJoins = merged(d.ChangedJoins, map[string]plan.JoinChange{store: e.Join})
		}
		if isStore && e.Lag != (plan.FormerLag{}) {
			d.FormerLags = merged(d.FormerLags, map[string]plan.FormerLag{store: e.Lag})
		}
		if generation := e.awaitedBackfill(); generation > 0 {
			added[e.Place] = generation
		}
	}
	for _, generation := range slices.Compact(slices.Sorted(maps.Values(added))) {
		d.Backfills = append(d.Backfills, m.backfills(generation, func(o *ManifestOperator) int64 {
			return added[m.place(o)]
		})...)
	}
	slices.SortStableFunc(d.Backfills, func(a, b plan.Backfill) int { return cmp.Compare(a.Generation, b.Generation) })
	d.Blocking = m.lastBlocking(d.Backfills)
	for _, s := range m.Stores {
		if e := find(m.Entries, storePlace(s.Name)); e != nil && m.hasWindows(&s) && e.MissedUntil != plan.NoTime {
			d.Began[s.Name] = e.MissedUntil
			if !e.BeganLate {
				d.Truncated = append(d.Truncated, s.Name)
			}
		}
	}
	return d
}

// hasWindows reports whether a store's operator needs all records in a window to compute a result. A stream join doesn't:
// each pair depends only on its two records.
func (d *Description) hasWindows(s *ManifestStore) bool {
	o := find(d.Operators, s.Operator)
	windowed := o != nil && s.Windows != nil && o.Past == prop.InWindows
	return windowed && (o.Emits == prop.Rows || s.Windows.OnClose)
}

// backfills returns the backfills that one generation needs. added returns the generation in which an operator's
// store or output was added.
func (d *Description) backfills(generation int64, added func(*ManifestOperator) int64) (list []plan.Backfill) {
	for _, s := range d.Stores {
		table := find(d.Operators, s.Operator)
		if table == nil || table.Store != s.Name || !table.hasRows() || table.Final() || added(table) >= generation {
			continue
		}
		b := plan.Backfill{Generation: generation, Store: s.Name, Receivers: map[string]bool{}}
		var follow func(from string) bool
		follow = func(from string) (wanted bool) {
			for _, o := range d.receivers(from) {
				if o.Role == prop.LateOutput { // a late output receives late input records, never table rows
					continue
				}
				// Stream operators can't distinguish a backfilled row from a new record, so they receive rows only if everything
				// downstream is new. The search stops at a new store, whose results are new anyway, unless that store merely delays
				// records.
				isNew, isOld := false, false
				for _, later := range d.reached(o.Name, func(o *ManifestOperator) bool { return o.Store != "" && !o.onlyHolds() && added(o) >= generation }) {
					if isResent := later.Output.WindowsOf == s.Name; d.place(later) != "" && !isResent {
						isNew, isOld = isNew || (added(later) == generation && later.Past != prop.InWindows), isOld || added(later) < generation
					}
				}
				switch {
				case isNew && !isOld:
					for _, later := range d.behind(o.Name) {
						if later.Output.WindowsOf != s.Name {
							b.Receivers[later.Name] = true
						}
						wanted = true
					}
				case isNew && o.passesRows() && follow(o.Name):
					b.Receivers[o.Name] = false
					wanted = true
				case isNew && o.Role == prop.Repartition && find(d.Operators, from).Emits != prop.Updates:
					b.Unreached = append(b.Unreached, d.newBehindRows(o.Name, func(o *ManifestOperator) bool { return added(o) == generation })...)
				}
			}
			return wanted
		}
		if follow(table.Name) || b.Unreached != nil {
			list = append(list, b)
		}
	}
	return list
}

// firstBackfills returns the backfills that some new stores and outputs need if all others are complete.
func (d *Description) firstBackfills(isNew func(*ManifestOperator) bool) []plan.Backfill {
	return d.backfills(plan.FirstGeneration, func(o *ManifestOperator) int64 {
		if isNew(o) {
			return plan.FirstGeneration
		}
		return 0
	})
}

// newBehindRows follows a table's rows downstream to the nearest stores and outputs, and returns the operators of the
// new ones.
func (d *Description) newBehindRows(table string, isNew func(*ManifestOperator) bool) (names []string) {
	for _, o := range d.receivers(table) {
		if o.passesRows() || o.Role == prop.Repartition {
			names = append(names, d.newBehindRows(o.Name, isNew)...)
		} else if d.place(o) != "" && isNew(o) {
			names = append(names, o.Name)
		}
	}
	return names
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
	c.backfills = c.new.firstBackfills(c.isAdded)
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
