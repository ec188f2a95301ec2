package task

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/watermark"
	"github.com/leatlog/leat/internal/mutant"
)

// stamp returns the stamp of a record of the running queue, and moves the time of its partition.
func (t *Task) stamp(r *plan.Record, eventTime int64) plan.Stamp {
	q := t.running
	switch {
	case q.source.Internal:
		return plan.StampOf(r)
	case q.source.Redrive: // a dead letter has had its turn, and counts wherever its windows are still open
		return plan.Stamp{Turn: plan.Turn{Time: t.streamTime, Rank: plan.LastRank, Partition: t.cfg.ID.Partition}, Origin: plan.Exempt, Redriven: true}
	case eventTime != plan.NoTime:
		q.times.Add(eventTime, r.Timestamp)
	}
	if q.unsorted != nil {
		return t.stampUnsorted(q, r, eventTime)
	}
	if r.Offset < q.loaded {
		eventTime = plan.NoTime
	}
	before := q.readTime()
	time, doubt := before.After(eventTime, r.Timestamp, q.source.Guards)
	if time.Time > before.Time {
		q.times.Reach(eventTime, r.Offset)
	}
	if q.setReadTime(time); doubt != watermark.NoDoubt && q.source.Timed {
		t.warnOfClock(q, r, eventTime, doubt)
	}
	stamp := q.afterInherited(time.Time)
	stamp.Turn = q.turnAt(stamp.Time, r)
	return stamp
}

// turnAt returns the turn of a record of an input topic that is read at a partition time. Only records that are loaded
// first have a turn without a time. Others are sorted, even if no record has moved the time of their partition yet.
func (q *queue) turnAt(time int64, r *plan.Record) plan.Turn {
	if r.Offset >= q.loaded {
		time = max(0, time)
	}
	return plan.Turn{Time: time, Rank: q.rank, Partition: q.readPartition(), Offset: r.Offset + q.shift}
}

func (t *Task) warnOfClock(q *queue, r *plan.Record, eventTime int64, doubt watermark.Doubt) {
	duration := func(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
	why := fmt.Sprintf("more than %v after the timestamp of the record", duration(q.source.Guards.AheadMS))
	if doubt == watermark.Unconfirmed {
		why = fmt.Sprintf("more than %v after the time of the partition, and the next record has to confirm it", duration(q.source.Guards.JumpMS))
	}
	taskContext{t}.Warn(q.source.Operator, fmt.Errorf("the event time %s at %s-%d@%d closes no windows, because it is %s: if such times are right, change TimeGuards at the source",
		plan.TimeText(eventTime), q.topic, q.readPartition(), r.Offset, why))
}

// watermark returns the watermark for the records that the operators have not got yet.
func (q *queue) watermark() plan.Watermark {
	switch {
	case q.unsorted != nil:
		return q.unsortedWatermark()
	case q.peeked && !q.inherits: // otherwise a source with few records would hold back the others until its next record has its turn
		return plan.Watermark{Time: max(q.promise, q.followed)}
	case !q.source.Internal:
		return plan.Watermark{Time: max(q.time.Time, q.followed)}
	}
	w := q.applied()
	if q.rereads() {
		w.Time = plan.NoTime
	} else if q.sorter != nil && !mutant.Is(mutant.WatermarkPassesSorter) {
		w.Time = min(w.Time, q.sorter.earliest())
	}
	return w
}

// reached returns [checkpoint.Input.Reached].
func (q *queue) reached() int64 {
	switch {
	case !q.source.Follows:
		return 0
	case q.unsorted != nil:
		return max(0, q.unsortedWatermark().Time)
	}
	return max(0, q.time.Time, q.followed)
}

// greatestSeen returns [checkpoint.Input.Seen].
func (q *queue) greatestSeen() int64 {
	switch u := q.unsorted; {
	case !q.source.Leads:
		return 0
	case u != nil:
		return max(q.seen, u.Time, u.floor)
	}
	return max(q.seen, q.time.Time, q.followed)
}

// follow moves the watermark of an idle partition to a time, and reports whether that has changed it.
func (q *queue) follow(time int64) bool {
	switch u := q.unsorted; {
	case u == nil && time > q.reached():
		q.followed = time
	case u != nil && u.rests && time > max(0, u.promise()):
		u.floor = time
	default:
		return false
	}
	return true
}

// followProgress takes newer proofs and watermarks, and lets watermarks pass idle partitions. The operators then do what has become due.
func (t *Task) followProgress() error {
	if !t.follows {
		return nil
	}
	p := t.cfg.Progress()
	isNew := p.Snapshots != t.followed
	t.followed = p.Snapshots
	t.followHorizon(p.Horizon)
	t.followOutputs(&p)
	t.restIdle(&p)
	moved := false
	for _, i := range t.inputs {
		q := &t.queues[i]
		if q.loaded < 0 && p.Snapshots > 0 {
			if q.loaded = ofPartition(t, p.Inputs[i].Ends, -1); q.loaded >= 0 {
				t.dirty, t.taken = true, t.taken+1
			}
		}
		if q.hasWriters() && p.Snapshots > 0 && q.followWriters(p.Inputs[i].Writers, ofPartition(t, p.Inputs[i].Ends, -1)) {
			moved, t.ending = true, ending{}
		}
	}
	for _, i := range t.ordered {
		if q := &t.queues[i]; q.proof.Snapshots != p.Snapshots && (t.hasNeeded(&p, i) || !t.isDue(&q.proof)) {
			q.proof = p
		}
	}
	if err := t.punctuateIf(moved); err != nil || !isNew {
		return err
	}
	t.dirty = t.dirty || t.owesWatermarks()
	return t.punctuateIf(t.skipIdle(&p))
}

func (t *Task) punctuateIf(moved bool) error {
	if t.passingIdle = moved; moved {
		if err := t.Punctuate(); err != nil {
			return err
		}
	}
	t.passingIdle = false
	return nil
}

// skipIdle takes a step past the partitions that are idle at a new snapshot, and reports whether a watermark has moved.
//
// The operators use the watermarks that they had at the step before, and the snapshot must describe a later moment. Its age is not
// known, because another process may have read it. But it is later if an earlier snapshot already had all records that the task had then.
func (t *Task) skipIdle(p *plan.Progress) (moved bool) {
	covers := func() bool {
		return !slices.ContainsFunc(t.inputs, func(i int) bool { return t.queues[i].remembered > ofPartition(t, p.Inputs[i].Ends, math.MaxInt64) })
	}
	if t.covered && covers() {
		for _, i := range t.inputs {
			q := &t.queues[i]
			if q.source.Follows && ofPartition(t, p.Inputs[i].Idle, false) && q.follow(min(p.Inputs[i].Reached, t.horizon)) {
				moved = true
			}
			if q.remembered = 0; !q.inherits {
				q.remembered = q.next
			}
		}
		moved = t.processor.SkipIdle(func(source int) bool { return ofPartition(t, p.Inputs[source].Idle, false) }) || moved
		t.dirty = t.dirty || moved
		t.noteSkip(p, moved)
	}
	t.covered = covers()
	return moved
}

// saveInput returns the Clock, Unsorted and Sorter of a checkpoint.
func (q *queue) saveInput() (in checkpoint.Input) {
	if q.unsorted != nil {
		in.Clock, in.Unsorted = q.saveUnsorted()
	} else if !q.source.Internal && q.loaded >= 0 && (q.time != watermark.NoRecords || q.source.LoadFirst) {
		in.Clock = &checkpoint.Clock{Time: q.time, LoadedUntil: q.loaded}
	}
	if q.sorter != nil && q.position() < q.furthest() {
		in.Sorter = &checkpoint.Sorter{ReadUntil: q.furthest()}
		if released := q.sorter.released; released != first {
			if q.unsorted == nil && mutant.Is(mutant.ReleasedPathForgotten) {
				released.Path = ""
			}
			in.Sorter.Released = &checkpoint.SortKey{Turn: released.Turn, Offset: released.offset}
		}
	}
	return in
}

// restore returns the time of a queue to that of its last commit.
func (q *queue) restore() {
	in := q.committedInput
	q.time, q.sorter, q.peeked, q.loaded, q.remembered = watermark.NoRecords, nil, false, 0, 0
	q.writers, q.aheadAt, q.proof = plan.Writers{Watermark: q.committedApplied, Greatest: plan.NoTime, Slowest: -1}, -1, plan.Progress{}
	if q.split, q.inherits, q.seeks = q.committedSplit, q.committedSplit.Inherits(q.partition), false; q.inherits {
		q.next = q.split.Next
	}
	q.seen = q.committedSeen
	if q.followed = plan.NoTime; q.source.Follows && q.committedReached > 0 {
		q.followed = q.committedReached
	}
	released, reread := first, in.ReadUntil()
	if in.Sorter != nil && in.Sorter.Released != nil {
		released = turn{in.Sorter.Released.Turn, in.Sorter.Released.Offset}
	}
	switch q.unsorted = nil; {
	case !q.source.Internal && in.Unsorted != nil:
		q.restoreUnsorted(in, released)
		return
	case !q.source.Internal && in.Clock != nil:
		q.time, q.loaded = in.Clock.Time, in.Clock.LoadedUntil
	case q.source.LoadFirst:
		q.loaded = -1
	}
	if q.source.Internal && q.source.Ordered || reread > 0 { // a changed topology must skip the processed records, too
		q.sorter = newSorter(q.room, released, reread)
	}
}
