package brokersim

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// deletion is a DeleteRecords request that was acknowledged.
type deletion struct {
	lowWatermark int64
	at           time.Duration
	epoch        int32 // the newest leader epoch at that time
}

// deletablePartitions lists the partitions whose records a client deletes. They have idempotent and transactional
// producers, and some of them keep moving between nodes.
func deletablePartitions() []TopicPartition {
	list := []TopicPartition{{movedTopic, 0}, {movedTopic, 1}}
	for partition := range int32(transactedPartitions) {
		list = append(list, TopicPartition{transactedTopic, partition})
	}
	return list
}

// expiringPartition is where replicas expire too much. No client deletes its records, which would hide the loss.
var expiringPartition = TopicPartition{"t0", 0}

// deleteRecords keeps deleting records, regardless of batches and transactions. It only deletes records that the
// checks have seen committed, so all other invariants still cover the whole history.
func (x *Client) deleteRecords() {
	c := x.c
	partitions := deletablePartitions()
	longestPause := c.s.Between(200*time.Millisecond, 3*time.Second)
	for !c.healed {
		tp := partitions[c.s.Random.IntN(len(partitions))]
		seen := c.checks.partition(tp)
		offset := seen.end
		if c.s.Chance(700) {
			offset -= c.s.Random.Int64N(20)
		}
		if leader, ok := x.leader(tp); ok && offset > 0 {
			seen.deletable = max(seen.deletable, offset)
			x.deleteBefore(leader, tp, offset)
		}
		for id := int32(1); id <= nodeCount; id++ {
			c.expireTooMuch(c.nodes[id], expiringPartition)
		}
		c.s.Sleep(c.s.Between(time.Millisecond, longestPause))
	}
}

// expireTooMuch deletes the committed records on a replica that is cut off, as its own retention would with an outdated
// retention.ms. The other replicas must keep those records.
func (c *Cluster) expireTooMuch(n *machine, tp TopicPartition) {
	if !isRunning(c, n) || c.newest.Active(n.id) || !c.enoughWithout(n.id, tp) {
		return
	}
	topic, _ := c.newest.Topic(tp.Topic)
	// The replica must be behind. Otherwise it could join the ISR and be elected before it has reported its new start.
	if r, err := n.Replicas.Replica(topic.ID, tp.Partition); err == nil && r.Log() != nil && r.Log().EndOffset() < c.checks.partition(tp).end {
		start := r.HighWatermark()
		c.Say("node %d expires the records of %v before %d", n.id, tp, start)
		n.life.Go(func() { _ = r.Log().AdvanceStart(start) }) // the disk may fail
	}
}

func (x *Client) deleteBefore(leader int32, tp TopicPartition, offset int64) {
	c := x.c
	r := kmsg.NewPtrDeleteRecordsRequest()
	r.SetVersion(2)
	r.TimeoutMillis = 1000
	r.Topics = []kmsg.DeleteRecordsRequestTopic{{Topic: tp.Topic,
		Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: tp.Partition, Offset: offset}}}}
	response, err := x.ask(leader, r)
	if err != nil || response.(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0].ErrorCode != 0 {
		delete(x.leaders, tp)
		return
	}
	low := response.(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0].LowWatermark
	if low < offset {
		c.Fail("I17: node %d acknowledged the deletion of %v before %d with the low watermark %d", leader, tp, offset, low)
	}
	c.Say("the records of %v before %d are deleted", tp, low)
	c.stats.RecordDeletions++
	topic, _ := c.newest.Topic(tp.Topic)
	seen := c.checks.partition(tp)
	seen.deletions = append(seen.deletions, deletion{lowWatermark: low, at: c.s.now, epoch: topic.Partitions[tp.Partition].LeaderEpoch})
}

// checkLogStarts checks I17 on all running replicas of the partitions whose records are deleted.
func (c *Cluster) checkLogStarts() {
	for _, tp := range append(deletablePartitions(), expiringPartition) {
		topic, ok := c.newest.Topic(tp.Topic)
		if !ok {
			return
		}
		m := &topic.Partitions[tp.Partition]
		var first *storage.Log
		var firstNode int32
		for id := int32(1); id <= guestID; id++ {
			n := c.nodes[id]
			if n.process == nil || n.life.paused {
				continue
			}
			r, err := n.Replicas.Replica(topic.ID, tp.Partition)
			if err != nil || r.Log() == nil || r.Failure() != nil {
				continue
			}
			c.checkStaysDeleted(id, r, m)
			switch log := r.Log(); {
			case !slices.Contains(m.ISR, id) || r.Role() == replica.Offline || c.suspect(id, tp):
			case first == nil:
				first, firstNode = log, id
			case log.EndOffset() == first.EndOffset() && log.LatestEpoch() == first.LatestEpoch():
				c.stats.ComparedProducers++
				if here, there := log.Producers(), first.Producers(); !slices.Equal(here, there) {
					c.Fail("I17: at %v %d, node %d has the producers %+v, but node %d has %+v", tp, log.EndOffset(), id, here, firstNode, there)
				}
			}
		}
	}
}

// checkStaysDeleted checks that a leader offers no record whose deletion was acknowledged, and has deleted no record that
// no client asked it to.
func (c *Cluster) checkStaysDeleted(node int32, r *replica.Replica, m *metadata.Partition) {
	const earliest = -2
	start, err := r.ListOffset(earliest, false, -1)
	if err != nil {
		return
	}
	tp := TopicPartition{r.Topic(), r.Index()}
	_, epoch := r.Leader()
	if asked := c.checks.partition(tp).deletable; start.Offset > asked && epoch == m.LeaderEpoch && !c.suspect(node, tp) {
		c.Fail("I17: node %d leads %v from %d, but clients only deleted the records before %d", node, tp, start.Offset, asked)
	}
	for _, d := range c.checks.partition(tp).deletions {
		if start.Offset < d.lowWatermark && epoch >= d.epoch && m.UncleanEpoch <= d.epoch {
			c.Fail("I17: node %d leads %v from %d, but the deletion before %d was acknowledged at %v", node, tp, start.Offset, d.lowWatermark, d.at)
			return
		}
	}
}

// checkStart checks that a restored log starts where the clients' deletions had put its start.
func (r *restored) checkStart(tp TopicPartition, uncleanEpoch int32) {
	seen := r.source.checks.partition(tp)
	start := r.logs[tp].start
	if start > seen.deletable {
		r.fail("%v has no records below %d, but no client deleted them", tp, start)
	}
	for _, d := range seen.deletions {
		if start < d.lowWatermark && d.at < r.cut && uncleanEpoch <= d.epoch {
			r.fail("%v starts at %d, but the deletion before %d was acknowledged at %v", tp, start, d.lowWatermark, d.at)
			return
		}
	}
}

// history returns the batches of a restored log, preceded by the records that had been deleted.
func (r *restored) history(tp TopicPartition) (batches []record.Batch) {
	l := r.logs[tp]
	committed := r.source.checks.partition(tp).committed
	for b := committed[0].Batch; b != nil && b.NextOffset() <= l.start; b = committed[b.NextOffset()].Batch {
		batches = append(batches, b)
	}
	if whole := r.cutBatch(tp); whole != nil {
		return slices.Concat(batches, []record.Batch{whole}, l.batches[1:])
	}
	return append(batches, l.batches...)
}

// withoutDeleted removes the values that lie below the restored logs' starts from a copy of each transaction.
func (r *restored) withoutDeleted(list []*transaction) []*transaction {
	deleted := map[string]bool{}
	for _, tp := range deletablePartitions() {
		for _, b := range r.history(tp) {
			_ = b.Iterate(func(x *record.Record) error { // the log has validated the batch
				deleted[string(x.Value)] = x.Offset < r.logs[tp].start
				return nil
			})
		}
	}
	for _, t := range list {
		t.values = maps.Clone(t.values)
		for tp, values := range t.values {
			t.values[tp] = slices.DeleteFunc(slices.Clone(values), func(value string) bool { return deleted[value] })
		}
	}
	return list
}

// cutBatch returns the committed batch from which the backup has cut the restored log's first batch, or nil.
func (r *restored) cutBatch(tp TopicPartition) record.Batch {
	if len(r.logs[tp].batches) == 0 {
		return nil
	}
	first := r.logs[tp].batches[0]
	committed := r.source.checks.partition(tp).committed
	for b := committed[0].Batch; b != nil && b.BaseOffset() < first.BaseOffset(); b = committed[b.NextOffset()].Batch {
		if b.NextOffset() <= first.BaseOffset() {
			continue
		}
		if rest, err := b.From(first.BaseOffset()); err == nil && bytes.Equal(rest, first) {
			return b
		}
	}
	return nil
}

// inheritedHistory is like history, but splits a batch that the backup has cut, as the restored brokers will serve it.
func (r *restored) inheritedHistory(tp TopicPartition) []record.Batch {
	batches := r.history(tp)
	whole := r.cutBatch(tp)
	if whole == nil {
		return batches
	}
	kept := r.logs[tp].batches
	b := record.NewBuilder(record.CodecNone)
	b.SetProducer(whole.ProducerID(), whole.ProducerEpoch(), whole.BaseSequence())
	if whole.IsTransactional() {
		b.SetTransactional()
	}
	_ = whole.Iterate(func(x *record.Record) error { // the log has validated the batch
		if x.Offset < kept[0].BaseOffset() {
			b.Append(x.Timestamp, x.Key, x.Value, nil)
		}
		return nil
	})
	head := record.Batch(b.Build(nil))
	head.SetBaseOffset(whole.BaseOffset())
	return slices.Concat(batches[:len(batches)-len(kept)], []record.Batch{head}, kept)
}
