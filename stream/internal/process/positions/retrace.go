package positions

import (
	"context"
	"fmt"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/worker"
)

// retrace amends a rebuild's first position in an input that the app has rescaled, see [checkpoint.Split.Retrace].
//
// An added partition without a checkpoint would look empty, so other tasks wouldn't wait for its inherited records. Each
// original partition's task therefore commits its heirs' first positions along with its own, and the heirs wait for that.
func (f *Finder) retrace(ctx context.Context, p client.Partition, at worker.Position) (_ worker.Position, err error) {
	original, isRetraced := f.cfg.Follower.Rebuild().Retraced[p.Topic]
	_, isResumed := f.cfg.Follower.Rebuild().Seeds.Start(p.Topic, p.Partition)
	if !isRetraced || isResumed {
		return at, nil
	}
	if p.Partition >= original {
		return at, fmt.Errorf("partition %d of topic %s: %w", p.Partition, p.Topic, errUndivided)
	}
	partitions := f.cfg.Topics.Layout().Partitions[p.Topic]
	starts := make([]int64, partitions)
	starts[p.Partition] = at.Offset
	at.Checkpoint.Input.Split, err = f.cfg.Follower.Retrace(p, starts)
	if err != nil {
		return at, err
	}
	at.Heirs = map[int32]checkpoint.Commit{}
	for n := p.Partition + original; n < partitions; n += original { // ancestors have lower numbers, so their starts are known
		heir := client.Partition{Topic: p.Topic, Partition: n}
		starts[n], err = f.beginAt(ctx, heir, plan.Earliest)
		if err != nil {
			return at, err
		}
		first, err := f.cfg.Follower.FirstCheckpoint(ctx, heir, starts[n])
		if err != nil {
			return at, err
		}
		first.TopicID = at.Topic
		first.Input.Split, err = f.cfg.Follower.Retrace(heir, starts)
		if err != nil {
			return at, err
		}
		first.Work.CallingSince = checkpoint.LongAgo
		at.Heirs[n] = checkpoint.Commit{Offset: starts[n], LeaderEpoch: -1, Checkpoint: first}
	}
	return at, nil
}
