package deploy

import (
	"cmp"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// This file defines where an operator starts when it is added to an app that has already processed records, and isn't
// rebuilt.
//
// Suppose that the app has a table of customers, and the deploy adds a count by city. If the count received only
// future updates, it would never include a customer who doesn't change again. So each task first sends its table's
// existing rows to the new operators. That is a backfill, see backfills.go.
//
// A stream has no rows, so a new operator downstream of it starts with the next unprocessed record. An hourly count
// that starts at 12:40 would see only a third of its first hour, so it skips the windows that had already begun.
//
// In both cases, all tasks must switch at the same moment. Programs with different stores or outputs therefore never
// run together, see [Structure]. During the handover, the previous program can no longer
// commit, and one new process records an [manifest.Entry] in the ledger. Each such deploy has a number, its generation.
// A task commits its backfill progress along with its offsets (see [checkpoint.Deployed]), so a crash neither skips
// nor repeats a row.

// isAdded reports whether an operator's store starts empty, or its output is new or receives an additional table.
// Rebuilt stores and outputs don't count, because they are as complete as if they had always existed.
func (c *Change) isAdded(o *manifest.Operator) bool {
	if o.Store != "" {
		return (c.old.AnyStore(o.Store) == nil || c.discardsRows(o.Store)) && !c.isRebuilt(o.Store)
	}
	switch place := c.new.PlaceOf(o); {
	case place == manifest.NoPlace, c.previousTable(place) != nil, c.catchUp(o) != nil, c.resumesAppending(o):
		return false
	case !c.old.HasPlace(place):
		return !o.WithHistory
	default:
		return lacks(c.old.TablesBefore(place), tablesIn(c.new, place)) && !c.switches(o)
	}
}

// addedBefore returns the operators upstream of o whose stores start empty.
func (c *Change) addedBefore(o *manifest.Operator) []*manifest.Operator {
	return slices.DeleteFunc(c.new.Walk(o.Senders(), (*manifest.Operator).Senders), func(before *manifest.Operator) bool {
		return before.Store == "" || !c.isAdded(before)
	})
}

// droppedInputs returns the topics of the sources that used to feed an operator, and that the new program declares as dropped. Their
// replacements don't repeat their records, so a store that starts empty has missed those records.
func (c *Change) droppedInputs(o *manifest.Operator) (topics []string) {
	was := c.old.Operator(o.Name)
	if was == nil {
		return nil
	}
	for _, input := range feedsBefore(c.old, was) {
		if slices.Contains(c.new.Dropped, input.Feed) && slices.Contains(c.old.InputsFeeding(was), input.Topic) {
			topics = append(topics, input.Topic)
		}
	}
	return topics
}

// missedUntil returns the latest event time at which an added operator may miss a record, given that its inputs were
// already processed up to time.
func (c *Change) missedUntil(o *manifest.Operator, time int64) int64 {
	for _, first := range c.addedBefore(o) { // a new join lacks the pairs whose first record it has missed
		if first.Windows != nil && time != plan.NoTime {
			time = first.Windows.PartialUntil(time)
		}
	}
	return time
}

// backfilledInAll returns the generation up to which all tasks have done their backfills.
func backfilledInAll(m *manifest.Manifest, commits Commits) int64 {
	least := m.Generation
	for i := range m.Stores {
		least = min(least, backfilledIn(m, &m.Stores[i], commits))
	}
	return least
}

// backfilledIn returns the generation up to which all of a store's tasks have done their backfills. A task that has never
// committed has done none, although it may have the rows of a rebuilt store.
func backfilledIn(m *manifest.Manifest, s *manifest.Store, commits Commits) int64 {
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
func Deployment(m *manifest.Manifest) *plan.Deployment {
	d := &plan.Deployment{Generation: m.Generation, Began: map[string]int64{}, Ranks: m.Ranks, Rebuilt: m.RebuiltTurns}
	d.Incomplete = func(topic string, until int64) map[string]int64 { return incompleteStores(m, topic, until) }
	d.Recomputed = recomputedOperators(m)
	d.Preloaded = m.Preloaded()
	d.RebuiltIn = map[string]int64{}
	d.InFlight = map[string][]plan.InFlight{}
	for _, t := range m.Repartitions {
		d.InFlight[t.Topic] = t.InFlight
	}
	for _, c := range m.Corrections { // corrections run first, because they bypass the caches that a backfill can fill
		if b, needed := correctionBackfill(c, m); needed {
			d.Backfills = append(d.Backfills, b)
		}
	}
	added := map[manifest.Place]int64{}
	for _, e := range m.Entries {
		store, isStore := e.Place.Store()
		if isStore && e.Rebuilt != manifest.NotRebuilt {
			d.RebuiltIn[store] = max(e.Generation, plan.FirstGeneration)
		}
		if isStore && e.Join != (plan.JoinChange{}) {
			d.ChangedJoins = merged(d.ChangedJoins, map[string]plan.JoinChange{store: e.Join})
		}
		if isStore && e.Lag != (plan.FormerLag{}) {
			d.FormerLags = merged(d.FormerLags, map[string]plan.FormerLag{store: e.Lag})
		}
		if generation := e.AwaitedBackfill(); generation > 0 {
			added[e.Place] = generation
		}
	}
	for _, generation := range slices.Compact(slices.Sorted(maps.Values(added))) {
		d.Backfills = append(d.Backfills, backfillsOf(m, generation, func(o *manifest.Operator) int64 {
			return added[m.PlaceOf(o)]
		})...)
	}
	slices.SortStableFunc(d.Backfills, func(a, b plan.Backfill) int { return cmp.Compare(a.Generation, b.Generation) })
	d.Blocking = lastBlocking(m, d.Backfills)
	for _, s := range m.Stores {
		if e := m.RecordedEntry(manifest.StorePlace(s.Name)); e != nil && hasWindows(m, &s) && e.MissedUntil != plan.NoTime {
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
func hasWindows(m *manifest.Manifest, s *manifest.Store) bool {
	o := m.Operator(s.Operator)
	windowed := o != nil && s.Windows != nil && o.Past == prop.InWindows
	return windowed && (o.Emits == prop.Rows || s.Windows.OnClose)
}
