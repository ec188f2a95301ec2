package task

import (
	"fmt"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/watermark"
)

// unsorted is the state of an input partition whose records are not in the order of their turns, see [watermark.Input]. A queue has
// it if its source declares a disorder, and from the first record on that another app has handed over.
//
// If the source is ordered, the records wait in a [sorter], as those of a repartition topic do. They do not carry their turns, but
// these follow from the records before them. So the task commits the time of the partition as it was in front of the oldest waiting
// record, and the next run finds the same turns again.
type unsorted struct {
	// Input is the time in front of the next record that the task reads.
	watermark.Input
	// rests is set if the partition has become idle since its last record. floor is the time that it had when that last happened, or
	// that of the other partitions which it has followed.
	rests bool
	floor int64
	// The records from the offset changeAt on are read with the bound disorder. If a deploy changes the bound, those that were read
	// before must still get the same turns.
	changeAt, disorder int64
	// overdue and afterOverdue are the stamp of the overdue record of the sorter, and the time behind it.
	overdue      plan.Stamp
	afterOverdue watermark.Input
	// sample is the offset of the last commit and the time of the turn that its record had, or plan.NoTime if that is not known.
	sample struct{ offset, time int64 }
}

// beginUnsorted gives a queue that state, behind the records that it has processed.
func (q *queue) beginUnsorted() {
	d := q.source.DisorderMS
	q.unsorted = &unsorted{Input: watermark.Input{PartitionTime: q.time, Promise: q.time.Time, Disorder: d}, floor: q.followed, disorder: d}
	q.unsorted.sample.time = plan.NoTime
	if q.peeked = false; q.source.Ordered {
		q.sorter = newSorter(q.room, first, 0)
	}
}

// beginsUnsorted reports whether a record is the first one for which the queue needs that state.
func (q *queue) beginsUnsorted(r *plan.Record) bool {
	return q.unsorted == nil && q.source.Sorts(r) && !q.shares(r.Offset)
}

// shares reports whether several tasks read the record at an offset, see [checkpoint.Split]. A rescale makes sure that these need no sorting.
func (q *queue) shares(offset int64) bool { return q.inherits || offset < q.split.End }

// lookAhead is [Task.absorb] for an input topic.
func (t *Task) lookAhead(source int) {
	q := &t.queues[source]
	if q.unsorted == nil {
		next := &plan.Record{Offset: q.next}
		if q.at < len(q.records) {
			next = &q.records[q.at]
		}
		if !q.beginsUnsorted(next) {
			return
		}
		q.beginUnsorted()
	}
	if q.sorter == nil && t.cfg.Drain && t.horizon > 0 && q.source.Timed { // the records before the horizon are among later ones
		q.sorter = newSorter(q.room, first, 0)
	}
	u, s := q.unsorted, q.sorter
	if u.disorder != q.source.DisorderMS && q.timeAtPosition().Disorder == u.disorder {
		u.changeAt, u.disorder = q.furthest(), q.source.DisorderMS
	}
	if s == nil {
		return
	}
	q.resumeSorter()
	for q.at < len(q.records) && !s.overdue && (q.rereads() || s.earliest() >= u.promise()) {
		r, after := &q.records[q.at], u.Input
		t.moved = *r // see skipMoved
		stamp := t.read(q, &after, r, t.processor.EventTime(source, &t.moved), !q.rereads())
		if r.Offset == u.sample.offset && u.sample.time != plan.NoTime && stamp.Time != u.sample.time {
			t.refusal = fmt.Errorf("the record at %s-%d@%d has the time %s, but had %s when the last commit left it waiting to be sorted, so the task "+
				"cannot tell which records it has processed: run the program with its former EventTime and --until-end, and change it then",
				q.topic, q.partition, r.Offset, plan.TimeText(stamp.Time), plan.TimeText(u.sample.time))
			return
		}
		if t.moved, t.dirty = (plan.Record{}), true; !s.take(r, turn{stamp.Turn, r.Offset}, stamp.Origin, u.Input) {
			u.overdue, u.afterOverdue = stamp, after
			return
		}
		u.Input = after
		t.skip(q, 1)
	}
}

// read moves a time by a record and returns the stamp of that. isNew is set if the task really reads it, and for the first time.
func (t *Task) read(q *queue, in *watermark.Input, r *plan.Record, eventTime int64, isNew bool) plan.Stamp {
	u := q.unsorted
	if r.Offset < q.loaded {
		return plan.Stamp{Turn: q.turnAt(plan.NoTime, r)}
	}
	if r.Offset >= u.changeAt {
		in.Disorder = u.disorder
	}
	// The times of the writer say nothing about an event time that it has not used.
	var handover *plan.Handover
	h, ok := plan.HandoverOf(r)
	if ok && q.source.TakesOver && eventTime == r.Timestamp {
		handover = &h
	}
	reading := in.Read(eventTime, r.Timestamp, q.source.Guards, handover)
	if reading.HandedOver && q.source.Meets {
		meet(&reading, &h, r.Timestamp)
	}
	if isNew {
		if u.rests = false; reading.Doubt != watermark.NoDoubt {
			t.warnOfClock(q, r, eventTime, reading.Doubt)
		}
		if reading.Disorder.Time < reading.Disorder.Reached {
			taskContext{t}.Warn(q.source.Operator, new(reading.Disorder))
		}
	}
	stamp := q.afterInherited(reading.Time)
	q.seen = max(q.seen, stamp.Time)
	if stamp.Turn = q.turnAt(stamp.Time, r); handover != nil && h.Exempt {
		stamp.Origin = plan.Exempt
	}
	if reading.HandedOver {
		stamp.Partition, stamp.Offset, stamp.Path = plan.HandedOver, 0, string(h.Order)
	}
	return stamp
}

// meet gives a record that another app has handed over the turn at which it meets other inputs, see [plan.Source.Meets]. Records that get
// the same time in this way keep the order that they had in the writer.
func meet(reading *watermark.Reading, h *plan.Handover, timestamp int64) {
	h.Order = append(plan.AppendStep(nil, uint64(h.Time-plan.NoTime)), h.Order...)
	if h.Early && h.InSequence {
		reading.Disorder = plan.DisorderError{Kind: plan.HeldBack, Time: reading.Time, Reached: timestamp}
	} else if h.Early {
		reading.Time = max(reading.Time, timestamp)
	}
}

// sortedStamp returns the stamp of the next record of an input topic with a sorter.
func (q *queue) sortedStamp() plan.Stamp {
	if q.sorter.overdue {
		return q.unsorted.overdue
	}
	w := q.sorter.heap[0]
	return plan.Stamp{Turn: w.Turn, Origin: w.origin}
}

// stampUnsorted is [Task.stamp] for a queue with that state.
func (t *Task) stampUnsorted(q *queue, r *plan.Record, eventTime int64) plan.Stamp {
	if q.sorter != nil {
		return q.sortedStamp()
	}
	return t.read(q, &q.unsorted.Input, r, eventTime, true)
}

// unsortedTurn returns the turn of the next record of a queue with that state.
func (q *queue) unsortedTurn() plan.Turn {
	if q.sorter != nil {
		return q.sortedStamp().Turn
	}
	return plan.Turn{Time: q.unsorted.Time, Rank: q.rank} // it only keeps the sources of a task near each other
}

// promise returns the least time that the task expects of further records.
func (u *unsorted) promise() int64 { return max(u.Promise, u.floor) }

// expects reports whether records with turns from the promise on are likely to come, even if none is on its way now. That ends only
// when the partition is idle.
func (q *queue) expects() bool {
	u := q.unsorted
	return u != nil && !u.rests && (u.disorder > 0 || u.Behind && !q.source.Written)
}

// unsortedWatermark is [queue.watermark] for a queue with that state. It is busy until it has reached the time of the partition.
func (q *queue) unsortedWatermark() plan.Watermark {
	u := q.unsorted
	w := plan.Watermark{Time: u.promise(), Expects: q.expects()}
	if q.rereads() {
		w.Time = u.Promise
	}
	if q.sorter != nil {
		w.Time = min(w.Time, q.sorter.earliest())
	}
	w.Busy = w.Expects || w.Time < u.Time || q.position() < q.furthest()
	return w
}

// restIdle moves the promises of idle partitions to their time, which releases the records that wait.
func (t *Task) restIdle(p *plan.Progress) {
	for _, i := range t.inputs {
		q := &t.queues[i]
		if u := q.unsorted; u != nil && !u.rests && i < len(p.Inputs) && ofPartition(t, p.Inputs[i].Idle, false) &&
			!q.rereads() && q.read() == ofPartition(t, p.Inputs[i].Ends, -1) {
			u.rests, u.floor, t.dirty, t.ending = true, max(u.floor, u.Time), true, ending{}
			t.wake = 0 // windows can close and timers can fire now
		}
	}
}

// furthest returns the offset up to which the task has ever read.
func (q *queue) furthest() int64 {
	if q.sorter != nil {
		return max(q.read(), q.sorter.reread)
	}
	return q.read()
}

// sortedUntil returns [checkpoint.Input.ReadUntil].
func (q *queue) sortedUntil() int64 {
	if q.unsorted == nil || q.position() == q.furthest() {
		return 0
	}
	return q.furthest()
}

// timeAtPosition returns the time in front of the oldest record that is not processed.
func (q *queue) timeAtPosition() watermark.Input {
	if s := q.sorter; s != nil && len(s.ages) > 0 {
		return s.ages[0].oldest.before
	}
	return q.unsorted.Input
}

func (q *queue) saveUnsorted() (*checkpoint.Clock, *checkpoint.Unsorted) {
	u, in := q.unsorted, q.timeAtPosition()
	sample := int64(plan.NoTime)
	if q.sortedUntil() > 0 {
		if q.sorter.oldest() == q.position() {
			sample = q.sorter.ages[0].oldest.time
		} else if u.sample.offset == q.position() {
			sample = u.sample.time
		}
	}
	return &checkpoint.Clock{Time: in.PartitionTime, LoadedUntil: q.loaded}, &checkpoint.Unsorted{
		Promise: in.Promise, DisorderMS: in.Disorder, WriterBehind: in.Behind, Idle: u.rests, Floor: u.floor,
		ChangeAt: u.changeAt, NextDisorderMS: u.disorder, OldestTime: sample,
	}
}

// restoreUnsorted is the reverse of saveUnsorted.
func (q *queue) restoreUnsorted(in checkpoint.Input, released turn) {
	u := in.Unsorted
	q.time, q.loaded = in.Clock.Time, in.Clock.LoadedUntil
	q.unsorted = &unsorted{
		Input: watermark.Input{PartitionTime: q.time, Promise: u.Promise, Disorder: u.DisorderMS, Behind: u.WriterBehind},
		rests: u.Idle, floor: u.Floor, changeAt: u.ChangeAt, disorder: u.NextDisorderMS,
	}
	q.unsorted.sample.offset, q.unsorted.sample.time = q.next, u.OldestTime
	if reread := in.ReadUntil(); reread > 0 { // a changed topology must skip the processed records, too
		if released != first {
			released.Rank = q.rank // a deploy can change that, and the records get it when they are read again
		}
		q.sorter = newSorter(q.room, released, reread)
	} else if q.source.Ordered {
		q.sorter = newSorter(q.room, first, 0)
	}
}
