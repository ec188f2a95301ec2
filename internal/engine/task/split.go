package task

import (
	"fmt"
	"sort"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/watermark"
)

// This file lets the tasks that a rescale has made of one task share the unread records of its input partition, see [checkpoint.Split].
// Package rescale explains why.
//
// A new task inherits first: its queue has the records of the parent partition, and its own offset stands still. It changes to its
// own partition only at a commit, so the offsets of one transaction, and of a record that fails, are never ambiguous.
//
// The two partitions have a time each. Inherited records get their stamps from that of the parent, so they are late exactly if they
// would have been without the rescale. The watermark follows the task's own partition, and so it waits at the time of the rescale.
// That partition can begin with records that are earlier than the last inherited ones, because producers notice added partitions
// at different moments, and their windows must still be open.

// readPartition returns the partition from which the records of the queue come.
func (q *queue) readPartition() int32 {
	if q.inherits {
		return q.split.Parent(q.partition)
	}
	return q.partition
}

// readTime returns the time of that partition.
func (q *queue) readTime() watermark.PartitionTime {
	if q.inherits {
		return watermark.PartitionTime{Time: q.split.Time, Jump: q.split.Jump}
	}
	return q.time
}

func (q *queue) setReadTime(time watermark.PartitionTime) {
	if q.inherits {
		q.split.Time, q.split.Jump = time.Time, time.Jump
	} else {
		q.time = time
	}
}

// afterInherited returns the stamp for a partition time. It is not before those of inherited records, because sorting by stamps
// must not swap two records of a key. A stamp that was raised for that reason does not make its record late.
func (q *queue) afterInherited(time int64) plan.Stamp {
	if q.split.From > 0 && time < q.split.LeastStamp(q.partition) {
		return plan.Stamp{Turn: plan.Turn{Time: q.split.LeastStamp(q.partition)}, Origin: plan.Exempt}
	}
	return plan.Stamp{Turn: plan.Turn{Time: time}}
}

// ownPosition returns the offset to commit.
func (q *queue) ownPosition() int64 {
	if q.inherits {
		return q.begin
	}
	return q.position()
}

// presentSplit returns [checkpoint.Input.Split] for a commit.
func (q *queue) presentSplit() checkpoint.Split {
	split := q.split
	if q.inherits {
		split.Next = q.position()
	}
	return split
}

// hasInherited reports whether the queue waits for the commit after which it reads its own partition.
func (q *queue) hasInherited() bool { return q.inherits && q.position() >= q.split.End }

// Split returns the [checkpoint.Split] of the last commit of a source.
func (t *Task) Split(source int) checkpoint.Split { return t.queues[source].committedSplit }

// Reading returns the partition and the offset from which the owner must add the records of a source.
func (t *Task) Reading(source int) (partition int32, offset int64) {
	return t.queues[source].readPartition(), t.queues[source].position()
}

// Progress returns a number that grows with each record of a source, inherited or not.
func (t *Task) Progress(source int) int64 {
	q := &t.queues[source]
	return q.presentSplit().Next + q.ownPosition()
}

func recordsBefore(records []plan.Record, end int64) []plan.Record {
	return records[:sort.Search(len(records), func(n int) bool { return records[n].Offset >= end })]
}

// ownRecords returns the next records of a source as far as they belong to this task. If the first one does not, it skips that.
func (t *Task) ownRecords(source int, records []plan.Record) []plan.Record {
	q := &t.queues[source]
	if !q.inherits && q.partition >= q.split.From || t.cfg.Sub.SharesInput() {
		return records
	}
	parent := q.readPartition()
	for n := range records {
		r, heir := &records[n], parent
		if r.Key != nil {
			heir = q.split.Heir(parent, t.cfg.PartitionOf(r.Key, q.split.To))
		}
		switch {
		case heir == q.partition:
		case n > 0:
			return records[:n]
		case r.Offset < q.split.End:
			t.skipMoved(source, *r)
			return nil
		case len(t.cfg.Stores) > 0 && t.cfg.Partitions[source] == q.split.To:
			taskContext{t}.Warn(q.source.Operator, fmt.Errorf("the record at %s-%d@%d is processed without the state of its key, which a rescale has moved to partition %d: "+
				"its producer does not know that the topic has %d partitions: restart the producer", q.topic, parent, r.Offset, heir, q.split.To))
		}
	}
	return records
}

// skipMoved skips a record that another task processes. It still moves the time of its partition. r is a copy, so that the
// processor never takes a later record in the same memory for the one that it has decoded here.
func (t *Task) skipMoved(source int, r plan.Record) {
	q := &t.queues[source]
	t.moved = r
	time, _ := q.readTime().After(t.processor.EventTime(source, &t.moved), r.Timestamp, q.source.Guards)
	q.setReadTime(time)
	q.peeked, t.moved = false, plan.Record{}
	t.skip(q, 1)
}
