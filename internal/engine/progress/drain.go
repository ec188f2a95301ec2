package progress

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/deploy"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/mutant"
)

// Waiting returns those of the places in which records wait. If it returns none of all places, the app has finished the
// records whose offsets it had committed in the snapshot.
func (s *Snapshot) Waiting(places []deploy.Place) []deploy.Place {
	return slices.DeleteFunc(slices.Clone(places), func(place deploy.Place) bool {
		switch {
		case !s.Exists(place.Topic): // the user has deleted it
			return true
		case place.Store == nil:
			return !s.HasRecords(place.Topic)
		}
		holds := func(p Partition) bool { return p.Checkpoint.Work.Holding.Contains(place.Store.Name) }
		return !slices.ContainsFunc(place.Store.Sources, func(source string) bool { return slices.ContainsFunc(s.Topics[source], holds) })
	})
}

// HasRecords is [Partition.HasRecords] for any partition of a topic.
func (s *Snapshot) HasRecords(topic string) bool {
	return slices.ContainsFunc(s.Topics[topic], func(p Partition) bool { return p.HasRecords() })
}

// Draining returns the snapshot as an app that drains has to see it, and the horizon of that app.
//
// A drain is to finish the records that are under way, and to read no more input than that needs. It cannot simply read none. An order of
// 12:00 may wait in a repartition topic while the price of 11:59 is still unread, and the join must not run without that. So the
// app processes all that has its turn before a horizon, exactly as it always would, and postpones the rest to its next run:
//
//  1. The horizon is 0 at first, and no input is read. A task with a record that needs order says so in its commit.
//  2. The horizon is then after that record, and after the latest one that any task has processed. Input before it cannot raise it
//     further, and neither can watermarks, because these stop there too.
//  3. A task whose next input is beyond the horizon commits that. Its watermark is the horizon, and proofs of order do not wait for the
//     rest of its partition. But that never becomes idle: a window that closed now would miss the postponed records.
func (s *Snapshot) Draining(p *plan.Physical, app string) (_ *Snapshot, horizon int64) {
	var inputs []string
	wanted := int64(0)
	reached := int64(0)
	timed := map[string]bool{}
	for _, sub := range p.SubTopologies {
		for _, source := range sub.Sources {
			topic := source.FullName(app)
			if !source.Internal && !source.Redrive {
				inputs = append(inputs, topic)
				timed[topic] = source.Timed
			}
			for i := range s.Topics[topic] {
				m := &s.Topics[topic][i].Checkpoint
				if source.Timed {
					wanted, reached = max(wanted, m.Work.WantedHorizon), max(reached, m.Task.StreamTime+1)
				}
			}
		}
	}
	if wanted > 0 {
		horizon = max(wanted, reached)
	}
	return s.Edit(inputs, func(topic string, i int, p *Partition) {
		unread := horizon == 0 || !timed[topic]
		postpones := unread || p.Checkpoint.Input.Postponed >= horizon || mutant.Is(mutant.DrainSkipsInput)
		if postpones && p.Checkpoint.Input.Split.Inherits(int32(i)) {
			p.Calling = p.Checkpoint.Work.CallingSince
			p.Unread = Postponed
		} else if p.Committed < p.End && postpones {
			p.Unread = Postponed
		}
	}), horizon
}

// Drained reports whether an app has done all that a drain can do. s is a result of [Snapshot.Draining] with the ends of all topics that
// the app reads. It also returns the places in which records still wait.
func (s *Snapshot) Drained(m *deploy.Manifest) (waiting []deploy.Place, drained bool) {
	waiting = s.Waiting(m.Places())
	return waiting, s.readsNoMore(m) && !slices.ContainsFunc(waiting, deploy.Place.Drains)
}

// readsNoMore reports whether such a snapshot has no input before the horizon, and no task with unfinished work.
func (s *Snapshot) readsNoMore(m *deploy.Manifest) bool {
	return !slices.ContainsFunc(slices.Concat(m.Topics, m.Repartitions), func(t deploy.ManifestTopic) bool {
		return t.Role != "sink" && slices.ContainsFunc(s.Topics[t.Topic], func(p Partition) bool {
			return p.Calling != 0 || (t.Role == "source" && (p.End == Unknown || p.Behind(p.End)))
		})
	})
}

// ObserveDraining is [Tracker.Observe] for the results of [Snapshot.Draining].
func (t *Tracker) ObserveDraining(s *Snapshot, horizon int64) plan.Progress {
	if horizon != t.progress.Horizon { // the proofs so far have left out records that count now
		t.progress.Horizon = horizon
		t.progress.Inputs = nil
		t.rounds = nil
	}
	p := t.Observe(s)
	p.Complete = 0 // the clock must not stand in for postponed records
	return p
}

// Backfilling returns the snapshot with the work that tasks have from deploys. A task that has not started yet has committed
// nothing about that, but others must not take it for idle.
func (s *Snapshot) Backfilling(p *plan.Physical, app string, d *plan.Deployment) *Snapshot {
	for i := 0; d != nil && len(d.Backfills) > 0 && i < len(p.SubTopologies); i++ {
		backfills := d.BackfillsOf(&p.SubTopologies[i])
		for _, source := range p.SubTopologies[i].Sources {
			if len(backfills) == 0 || source.Redrive {
				continue
			}
			s = s.Edit([]string{source.FullName(app)}, func(_ string, _ int, p *Partition) {
				if p.Checkpoint.Work.Deployed.Backfilled < backfills[len(backfills)-1].Generation {
					p.Calling = checkpoint.LongAgo
				}
			})
		}
	}
	return s
}
