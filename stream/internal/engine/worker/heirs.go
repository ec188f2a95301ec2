package worker

import (
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
)

// addHeirs adds the starting offsets of the tasks that a rescale has split from t. See [Position.Heirs].
func (t *Task) addHeirs(offsets map[client.Partition]client.Offset) error {
	for p, at := range t.found.positions {
		for heir, first := range at.Heirs {
			metadata, err := first.Checkpoint.Encode()
			if err != nil {
				return err
			}
			offsets[client.Partition{Topic: p.Topic, Partition: heir}] = client.Offset{Offset: first.Offset, LeaderEpoch: first.LeaderEpoch, Metadata: metadata}
		}
	}
	return nil
}

// forgetHeirs drops the new tasks' starting offsets once they are committed. Committing them again would rewind those
// tasks.
func (t *Task) forgetHeirs() {
	for _, at := range t.found.positions {
		clear(at.Heirs)
	}
}

// FollowRescales reopens the worker's tasks if one of them reads a topic of events that was rescaled.
// The tasks of the added partitions can't start until that task has committed their positions.
func (w *Worker) FollowRescales() {
	now := w.cfg.Topics.Layout().Partitions
	isOutdated := func(t *Task) bool {
		return slices.ContainsFunc(t.Sub.Sources, func(s plan.Source) bool {
			return s.ReadsEvents() && now[s.Name] > t.layout.Partitions[s.Name]
		})
	}
	if slices.ContainsFunc(w.tasks, isOutdated) {
		w.Reopen()
	}
}
