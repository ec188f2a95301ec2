package upgrade

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade/legacy"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// countMarks returns [work.Marks].
func countMarks(p *plan.Physical, app string) map[string]int {
	marks := map[string]int{}
	for _, sub := range p.SubTopologies {
		timed := slices.DeleteFunc(slices.Clone(sub.Operators), func(o plan.Operator) bool { return o.Time == prop.Timeless })
		for _, source := range sub.Sources {
			marks[source.FullName(app)] = len(timed)
		}
	}
	return marks
}

// commitOffsets replaces the old offsets of the tasks and the sinks.
func (c *conversion) commitOffsets(ctx context.Context) error {
	if err := c.checkUnmoved(ctx); err != nil {
		return err
	}
	topics, err := c.Client.Topics(ctx)
	if err != nil {
		return err
	}
	var partitions []client.Partition
	for _, o := range c.Old.Commits {
		if legacy.IsNote(o.Metadata) && !c.KeepsOffsets {
			partitions = append(partitions, o.partition())
		}
	}
	// A task or a sink may have committed nothing yet. But if no task has an offset, the cluster may have deleted them all, and the
	// next start must still be able to tell.
	hasOffsets := slices.ContainsFunc(c.Old.Commits, func(o oldCommit) bool { return checkpoint.IsCheckpoint(o.Metadata) })
	for topic := range c.Old.Ends {
		if t := c.manifest.AnyRepartition(topic); t != nil && (hasOffsets || t.Role == manifest.Sink) {
			partitions = append(partitions, c.Old.partitions(topic)...)
		}
	}
	for _, in := range c.Inputs {
		if topic := topics[plan.FeedTopic(c.ID, in.Name)]; topic != nil && hasOffsets {
			partitions = append(partitions, topic.All()...)
		}
	}
	offsets := map[client.Partition]client.Offset{}
	for _, p := range partitions {
		if topic := topics[p.Topic]; topic.Has(p.Partition) {
			offsets[p], err = c.convertCommit(c.Old.at(p), topic.ID)
		}
		if err != nil {
			return err
		}
	}
	return c.op.Out.CommitOffsets(ctx, c.ID, offsets)
}

// checkUnmoved returns an error if an old process has committed since the lockout. The old releases read their manifest only when they
// start, so a process that was frozen may have joined the group again.
func (c *conversion) checkUnmoved(ctx context.Context) error {
	committed, err := c.Client.CommittedOffsets(ctx, c.ID, nil)
	for p, now := range committed {
		if was := c.Old.at(p); legacy.IsNote(now.Metadata) && (now.Offset != was.Offset || now.Metadata != was.Metadata) {
			return fmt.Errorf("a process of the old release has read %s meanwhile, so the copies are outdated: "+
				"stop all processes, and start the app over with `leat app reset %s`", p, c.ID)
		}
	}
	return err
}

func (c *conversion) convertCommit(old oldCommit, topicID [16]byte) (o client.Offset, err error) {
	o = client.Offset{Offset: old.Offset, LeaderEpoch: -1}
	if slices.Contains(c.manifest.SinkTopics(), old.Topic) {
		// A sink committed its offset only once a second, so its target may have any of the topic's records. It may also have positions
		// under the topic's IDs from before any number of resets, which the sink would take for records that the cluster has lost.
		sink := checkpoint.Sink{Topic: checkpoint.SinkTopicID(topicID), Limit: c.Old.Ends.At(old.Topic, old.Partition), Others: math.MaxInt32}
		o.Metadata, err = sink.Encode()
		return o, err
	}
	if offset, isRepartition := c.resumeAt[old.partition()]; isRepartition {
		o.Offset = offset
	}
	saved, err := c.convertCheckpoint(old)
	if err != nil {
		return o, err
	}
	c.complete(&saved, old.Topic, topicID)
	o.Metadata, err = saved.Encode()
	return o, err
}

func (c *conversion) convertCheckpoint(old oldCommit) (checkpoint.Checkpoint, error) {
	if input, isReplaced := c.replacedBy(old.Topic); isReplaced {
		return c.Old.feedCheckpoint(input, old.Partition)
	}
	if _, isRepartition := c.resumeAt[old.partition()]; isRepartition {
		note, err := old.note()
		return note.Common, err
	}
	return old.checkpoint()
}

// complete fills in the fields of a checkpoint that the old release didn't store.
func (c *conversion) complete(saved *checkpoint.Checkpoint, topic string, topicID [16]byte) {
	if saved.TopicID == [16]byte{} {
		saved.TopicID = topicID
	}
	saved.Task.LatestTurn = plan.Turn{Time: plan.NoTime} // the old order was another one
	if !c.KeepsOffsets {                                 // 656e61fb has stored its own
		saved.Task.Marks = slices.Repeat([]int64{saved.Task.StreamTime}, min(c.Marks[topic], len(c.manifest.Operators)))
	}
	mayHold := func(s manifest.Store) bool {
		return s.Holds != prop.HoldsNothing && slices.Contains(s.Sources, topic)
	}
	for _, s := range c.manifest.Stores { // the task's next commit will know better
		if mayHold(s) {
			saved.Work.Holding = saved.Work.Holding.Union(checkpoint.SetOf([]string{s.Name}))
		}
	}
}
