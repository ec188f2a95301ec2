package positions

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// This file lets tasks read the events of rescaled entities, see [checkpoint.Lineage].

const divisionReportInterval = 30 * time.Second

var errUndivided = errors.New("the task that had its keys before the rescale has yet to hand them over: check that this task is running")

// followLineages updates a task's positions in topics of events that were rescaled since its last commit.
func (f *Finder) followLineages(ctx context.Context, id plan.TaskID, positions map[client.Partition]worker.Position) error {
	for _, s := range f.cfg.Topics.Plan().Of(id).Sources {
		p := client.Partition{Topic: s.Name, Partition: id.Partition}
		at, reads := positions[p]
		if !reads || !s.ReadsEvents() {
			continue
		}
		lineage, err := f.cfg.Lineages.Of(ctx, s.Name, f.cfg.Topics.Layout().Partitions[s.Name])
		if err != nil {
			return err
		}
		if lineage.IsKnownTo(at.Checkpoint) {
			continue
		}
		positions[p], err = f.divide(ctx, lineage, &s, p.Partition, at)
		if err != nil {
			return err
		}
	}
	return nil
}

// divide computes the position of a task whose checkpoint predates a rescale. It returns errUndivided if an
// ancestor's task must assign that position.
func (f *Finder) divide(ctx context.Context, lineage checkpoint.Lineage, s *plan.Source, partition int32, at worker.Position) (worker.Position, error) {
	if !s.FollowsLineage() {
		hasSharedRecords := at.Checkpoint.Input.Split.End > 0 // from a rescale of this app
		if !hasSharedRecords {
			at.Checkpoint.Input.Split = lineage.Undivided()
		}
		return at, nil
	}
	commits, err := f.positionsIn(ctx, s, lineage.Partitions())
	if err != nil {
		return at, err
	}
	// If the checkpoint that we just reread reflects the rescale, a parent task has committed this task's position since
	// the caller read it. Fail, so that the next attempt picks up that position.
	wasJustDivided := lineage.IsKnownTo(commits[partition].Checkpoint)
	if wasJustDivided || lineage.AwaitsParent(commits, partition) {
		return at, fmt.Errorf("partition %d of topic %s: %w", partition, s.Name, errUndivided)
	}

	at.Checkpoint.TopicID = at.Topic
	commits[partition] = checkpoint.Commit{Offset: at.Offset, Checkpoint: at.Checkpoint}
	divided := lineage.Divide(commits, partition)
	at.Checkpoint = divided[partition].Checkpoint
	delete(divided, partition)
	at.Heirs = divided
	at.Committed = false // so that the task commits even without new records
	return at, nil
}

// positionsIn returns the app's position in each of a source's partitions. It uses a single request, so that a parent
// task's handover to its new tasks is seen either completely or not at all.
func (f *Finder) positionsIn(ctx context.Context, s *plan.Source, partitions int32) ([]checkpoint.Commit, error) {
	committed, err := plantopic.ReadOffsets(ctx, f.cfg.Client, f.cfg.App)
	if err != nil {
		return nil, err
	}
	commits := make([]checkpoint.Commit, partitions)
	for n := range partitions {
		p := client.Partition{Topic: s.Name, Partition: n}
		commit, found := committed[p]
		switch {
		case !found || !f.cfg.IDs.LastID(s.Name).Matches(state.LogID{Topic: commit.Checkpoint.TopicID}):
			commit = checkpoint.Commit{Offset: f.cfg.Startup.FirstOffset(p, s.Start), Checkpoint: checkpoint.Initial()}
		case commit.SetByOthers():
			commit.Checkpoint = checkpoint.Initial()
		}
		commits[n] = commit
	}
	return commits, nil
}
