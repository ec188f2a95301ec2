package progress

import (
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
)

// Waiting returns those of the places in which records wait. If it returns none of all places, the app has finished the
// records whose offsets it had committed in the snapshot.
func (s *Snapshot) Waiting(places []plan.Place) []plan.Place {
	return slices.DeleteFunc(slices.Clone(places), func(place plan.Place) bool {
		switch {
		case !s.Exists(place.Topic): // the user has deleted it
			return true
		case place.Store == nil:
			return !s.HasRecords(place.Topic)
		}
		holds := func(p Partition) bool { return p.Metadata.Holds(place.Store.Name) }
		return !slices.ContainsFunc(place.Store.Sources, func(source string) bool { return slices.ContainsFunc(s.Topics[source], holds) })
	})
}

// HasRecords is [Partition.HasRecords] for any partition of a topic.
func (s *Snapshot) HasRecords(topic string) bool {
	return slices.ContainsFunc(s.Topics[topic], func(p Partition) bool { return p.HasRecords() })
}

// ObserveDraining is [Tracker.Observe] for an app that drains, and so has stopped reading some inputs.
//
// Ordered operators must not wait for records that no task is going to read. So each of these inputs ends at its committed offset,
// and a task that a rescale has made inherits nothing from it. But such an input never becomes idle: a window that closed now
// would miss the unread records when the next program reads them.
func (t *Tracker) ObserveDraining(s *Snapshot, inputs []string) plan.Progress {
	t.draining = true
	p := t.Observe(s.Edit(inputs, func(_ string, _ int, p *Partition) { p.End, p.Calling = p.Committed, p.Metadata.Calling }))
	p.Draining, p.Complete = true, 0
	return p
}
