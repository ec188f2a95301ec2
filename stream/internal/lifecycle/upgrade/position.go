package upgrade

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/legacy"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/rows"
)

// oldPosition says where the old release has stopped.
type oldPosition struct {
	Commits []oldCommit `json:"commits"`
	// Ends has the end offsets of the topics that the conversion reads. It appends to some of them.
	Ends plan.Offsets `json:"ends"`
}

// oldCommit is a committed offset.
type oldCommit struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  string `json:"metadata,omitempty"`
}

func (o oldCommit) partition() client.Partition {
	return client.Partition{Topic: o.Topic, Partition: o.Partition}
}

// note decodes the metadata. If no task has committed the offset, the note has [checkpoint.Initial].
func (o oldCommit) note() (legacy.Note, error) {
	if !legacy.IsNote(o.Metadata) {
		return legacy.Note{Common: checkpoint.Initial()}, nil
	}
	note, err := legacy.ParseNote(o.Metadata)
	if err != nil {
		return note, fmt.Errorf("the position in %s: %w", o.partition(), err)
	}
	return note, nil
}

// checkpoint decodes the metadata of an offset in an input topic.
func (o oldCommit) checkpoint() (checkpoint.Checkpoint, error) {
	note, err := o.note()
	if err != nil {
		return checkpoint.Initial(), err
	}
	return note.Checkpoint(o.Offset)
}

// transactionPoll is how often to check whether the old processes' transactions have ended.
const transactionPoll = 100 * time.Millisecond

// readOldPosition waits until no transaction is open in some topics. The old processes had other transactional IDs than
// today's, so only their timeout ends the transactions that a kill has left behind.
func readOldPosition(ctx context.Context, c *client.Client, app string, topics []string) (*oldPosition, error) {
	found, err := c.FindTopics(ctx, topics)
	if err != nil {
		return nil, err
	}
	var partitions []client.Partition
	for _, t := range found {
		partitions = append(partitions, t.All()...)
	}
	ends, err := awaitStableEnds(ctx, c, partitions)
	if err != nil {
		return nil, err
	}
	committed, err := c.CommittedOffsets(ctx, app, nil)
	if err != nil {
		return nil, err
	}
	old := &oldPosition{Ends: plan.Offsets{}}
	for p, end := range ends {
		old.Ends.Set(p.Topic, p.Partition, end)
	}
	for _, p := range slices.SortedFunc(maps.Keys(committed), client.Partition.Compare) {
		old.Commits = append(old.Commits, oldCommit{Topic: p.Topic, Partition: p.Partition, Offset: committed[p].Offset, Metadata: committed[p].Metadata})
	}
	return old, nil
}

func awaitStableEnds(ctx context.Context, c *client.Client, partitions []client.Partition) (map[client.Partition]int64, error) {
	ends, err := c.ListOffsets(ctx, partitions, client.LatestOffset, false)
	for err == nil {
		var stable map[client.Partition]int64
		stable, err = c.ListOffsets(ctx, partitions, client.LatestOffset, true)
		isOpen := func(p client.Partition) bool { return stable[p] < ends[p] }
		if err == nil && !slices.ContainsFunc(partitions, isOpen) {
			return stable, nil
		}
		if !pause.For(ctx, transactionPoll) {
			return nil, ctx.Err()
		}
	}
	return nil, err
}

// at returns a partition's commit. Its offset is 0 if there is none.
func (old *oldPosition) at(p client.Partition) oldCommit {
	i, found := slices.BinarySearchFunc(old.Commits, p, func(o oldCommit, p client.Partition) int { return o.partition().Compare(p) })
	if !found {
		return oldCommit{Topic: p.Topic, Partition: p.Partition}
	}
	return old.Commits[i]
}

// task returns what the task had committed that read one partition of some topics. 1363a66 didn't record a store's topics, so
// nil stands for all. The later ones left out the redrive topics, in which a task's last commit may be.
func (old *oldPosition) task(sources []string, partition int32) (rows.Task, error) {
	task := rows.Task{StreamTime: plan.NoTime}
	for _, o := range old.Commits {
		isRead := sources == nil || slices.Contains(sources, o.Topic) || strings.HasSuffix(o.Topic, plan.RedriveSuffix)
		if o.Partition != partition || !isRead {
			continue
		}
		note, err := o.note()
		if err != nil {
			return task, err
		}
		task.StreamTime = max(task.StreamTime, note.Common.Task.StreamTime)
		task.Commits = max(task.Commits, note.Common.Task.Commits)
	}
	return task, nil
}

// read passes the committed records that the old release has left in a partition to each, from an offset on.
func (old *oldPosition) read(ctx context.Context, c *client.Client, p client.Partition, from int64, each func(*plan.Record) error) error {
	end := old.Ends.At(p.Topic, p.Partition)
	if from >= end {
		return nil
	}
	return c.ReadRange(ctx, p, max(0, from), end, true, each)
}
