package metadata

import (
	"maps"
	"slices"
)

// Delta lists the differences between two images. Topics and partitions are in the order of the
// changes, or sorted by name if [Diff] made the delta.
type Delta struct {
	Offset            int64            // the later image's offset
	TopicsCreated     []*Topic         // in their new state
	TopicsRemoved     []*Topic         // in their last state
	PartitionsChanged []PartitionDelta // new and changed partitions, including those of created topics
	TopicConfigs      []*Topic         // existing topics whose Config changed, in their new state
	// BrokersChanged lists the brokers that were registered, fenced, unfenced or removed.
	BrokersChanged []int32
	// BrokerConfigsChanged are the ids of brokers whose dynamic configuration changed; -1 stands
	// for the default of all brokers.
	BrokerConfigsChanged []int32
}

// PartitionDelta is a partition that is new or changed.
type PartitionDelta struct {
	Topic *Topic     // in its new state
	Old   *Partition // nil if the partition is new
	New   *Partition
}

// topic adds the differences between two states of a topic. before is nil for a new topic, and after is nil for a
// deleted one.
func (d *Delta) topic(before, after *Topic) {
	switch {
	case (before == nil && after == nil) || before == after:
		return // one entry created and deleted it, or nothing changed
	case after == nil:
		d.TopicsRemoved = append(d.TopicsRemoved, before)
		return
	case before == nil:
		d.TopicsCreated = append(d.TopicsCreated, after)
		before = &Topic{Config: after.Config}
	}
	for n := range after.Partitions {
		p := PartitionDelta{Topic: after, New: &after.Partitions[n]}
		if n < len(before.Partitions) {
			p.Old = &before.Partitions[n]
			if p.Old.Equal(p.New) {
				continue
			}
		}
		d.PartitionsChanged = append(d.PartitionsChanged, p)
	}
	if !maps.Equal(before.Config, after.Config) {
		d.TopicConfigs = append(d.TopicConfigs, after)
	}
}

// Equal reports whether two states of a partition are the same.
func (p *Partition) Equal(q *Partition) bool {
	return p.Leader == q.Leader && p.LeaderEpoch == q.LeaderEpoch && p.PartitionEpoch == q.PartitionEpoch &&
		slices.Equal(p.Replicas, q.Replicas) && slices.Equal(p.ISR, q.ISR) &&
		slices.Equal(p.ELR, q.ELR) && slices.Equal(p.LastKnownELR, q.LastKnownELR) &&
		slices.Equal(p.Doubtful, q.Doubtful) && p.UncleanEpoch == q.UncleanEpoch &&
		slices.Equal(p.Adding, q.Adding) && slices.Equal(p.Removing, q.Removing) && p.MoveRate == q.MoveRate
}

// Diff compares any two images, for example after a snapshot was restored.
func Diff(before, after *Image) *Delta {
	d := &Delta{Offset: after.offset}
	for _, t := range before.Topics() {
		if _, ok := after.TopicByID(t.ID); !ok {
			d.topic(t, nil)
		}
	}
	for _, t := range after.Topics() {
		was, _ := before.TopicByID(t.ID)
		d.topic(was, t)
	}
	d.brokers(before, after)
	return d
}

// brokers adds the differences between the brokers of two images, and between their configurations.
func (d *Delta) brokers(before, after *Image) {
	for n := range before.brokers {
		if _, ok := after.Broker(before.brokers[n].ID); !ok {
			d.BrokersChanged = append(d.BrokersChanged, before.brokers[n].ID)
		}
	}
	for n := range after.brokers {
		b := &after.brokers[n]
		was, ok := before.Broker(b.ID)
		if !ok || was.Epoch != b.Epoch || was.Fenced != b.Fenced || was.ControlledShutdown != b.ControlledShutdown || was.Incarnation != b.Incarnation {
			d.BrokersChanged = append(d.BrokersChanged, b.ID)
		}
	}
	slices.Sort(d.BrokersChanged)
	configured := slices.Collect(maps.Keys(before.brokerConfigs))
	configured = slices.AppendSeq(configured, maps.Keys(after.brokerConfigs))
	slices.Sort(configured)
	for _, id := range slices.Compact(configured) {
		if !maps.Equal(before.brokerConfigs[id], after.brokerConfigs[id]) {
			d.BrokerConfigsChanged = append(d.BrokerConfigsChanged, id)
		}
	}
}
