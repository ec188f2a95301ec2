package task

import (
	"cmp"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/watermark"
	"github.com/leatlog/leat/internal/mutant"
)

// fetchWaitMS is how long a task waits for the next records of a source that is behind, although no operator needs an
// order. Sources that are merged in a replay then stay close to each other.
const fetchWaitMS = 1000

// merge is the part of a task that decides which record runs next.
type merge struct {
	// inputs are the sources that the task reads, by rank. ordered has the indexes of those that
	// are ordered.
	inputs, ordered []int
	// followed and pauseMS are Snapshots and PauseMS of the last progress.
	followed, pauseMS int64
	// covered is set if that had all records which the task had at its last step past idle partitions.
	covered bool
	// passingIdle is set while the operators do what a watermark from the progress has made due.
	passingIdle bool
	// punctuated is set once the operators have computed their watermarks.
	punctuated bool
	ending     ending
	follows    bool // the sub-topology needs progress
	// awaited is the source for which the next ordered record waits, or -1.
	awaited int
	// horizon is [plan.Progress.Horizon] while the app drains, and otherwise noHorizon.
	horizon int64
	// refusal is the reason why the task cannot continue with this program, or nil.
	refusal error
	// taken counts the records of one Process, and emptied is set if it has finished a chunk.
	taken   int
	emptied bool
}

func (t *Task) startMerge() {
	t.merge = merge{awaited: -1, follows: t.cfg.Sub.NeedsProgress() && t.cfg.Progress != nil}
	if !t.cfg.Drain {
		t.horizon = noHorizon
	}
	for i := range t.queues {
		if q := &t.queues[i]; q.reads {
			t.inputs, q.emptySince = append(t.inputs, i), t.cfg.WallTime()
		}
	}
	slices.SortStableFunc(t.inputs, func(i, j int) int { return cmp.Compare(t.queues[i].rank, t.queues[j].rank) })
	t.ordered = slices.DeleteFunc(slices.Clone(t.inputs), func(i int) bool { return !t.queues[i].source.Ordered })
}

// orderTurn returns the turn before which an ordered record is out of order in the next run of the task, as far as a commit keeps it. That
// run may have another topology. If this one has no order, all its records count.
func (t *Task) orderTurn() plan.Turn {
	const longestPath = 300
	reads := func(ordered bool) bool {
		return slices.ContainsFunc(t.queues, func(q queue) bool { return q.reads && !q.source.Redrive && q.source.Ordered == ordered })
	}
	turn, time := t.latest, max(t.latest.Time, t.streamTime)
	switch sub := t.cfg.Sub; {
	case !reads(true) && time != plan.NoTime && len(sub.Stores) > 0 && slices.ContainsFunc(sub.Sinks, func(s plan.Sink) bool { return s.Internal }):
		// The updates that it has passed on can have any turn of that millisecond, and the next ones must come behind them.
		return plan.Turn{Time: time, Rank: plan.LastRank, Partition: math.MaxInt32}
	case time != turn.Time && !(reads(true) && reads(false)):
		return plan.Turn{Time: time}
	}
	turn.Path = turn.Path[:min(len(turn.Path), longestPath)]
	return turn
}

// reach records that the ordered operators have got as far as a turn.
func (t *Task) reach(p *plan.Turn) {
	if p.Compare(&t.latest) > 0 {
		t.latest = *p
	}
}

// choose returns the source whose record runs next, or -1 if the task has none or must wait.
func (t *Task) choose() int {
	for _, i := range t.inputs {
		if q := &t.queues[i]; q.source.Internal {
			t.absorb(q)
		} else {
			t.lookAhead(i)
		}
	}
	best := -1
	if t.isolated.reached = false; t.refusal != nil || t.room.err != nil {
		return -1
	}
	if !t.comparesTurns() {
		if len(t.queues[t.inputs[0]].head()) > 0 {
			best = t.inputs[0]
		}
	} else {
		best = t.earliest()
	}
	if best >= 0 && t.isolated.stops(best, &t.queues[best]) {
		return -1
	}
	return best
}

// comparesTurns reports whether the task needs the turn of each record before it runs it: to merge or sort, or because timers may have
// fired while its only partition was idle, so that the record is out of order.
func (t *Task) comparesTurns() bool {
	if len(t.inputs) != 1 || t.cfg.Drain {
		return true
	}
	q := &t.queues[t.inputs[0]]
	return q.sorter != nil || q.source.Ordered && q.followed > q.time.Time
}

// earliest is choose for a task that compares turns.
func (t *Task) earliest() int {
	ordered, other, orderedWaits := -1, -1, false
	earlier := func(i, than int) bool { return than < 0 || t.queues[i].turn.Compare(&t.queues[than].turn.Turn) < 0 }
	for _, i := range t.inputs {
		q := &t.queues[i]
		if !t.peek(i) {
			if t.awaitsFetch(q) {
				return -1
			}
			continue
		}
		postponed := t.cfg.Drain && t.postpones(q)
		if q.source.Ordered && earlier(i, ordered) {
			ordered, orderedWaits = i, postponed
		} else if !q.source.Ordered && !postponed && earlier(i, other) {
			other = i
		}
	}
	if ordered < 0 || orderedWaits || other >= 0 && earlier(other, ordered) || !t.hasTurn(ordered) {
		return other
	}
	return ordered
}

// awaitsFetch reports whether the task waits for an empty queue that is not ordered, see fetchWaitMS.
func (t *Task) awaitsFetch(q *queue) bool {
	return !q.caughtUp && !q.source.Ordered && !q.source.Redrive && t.cfg.WallTime()-q.emptySince < fetchWaitMS
}

// WaitsUntil returns the wall time in milliseconds at which Process stops waiting for empty queues. It returns false if
// no record waits for the clock. Records can also wait for Config.Progress, so call Process when that changes.
func (t *Task) WaitsUntil() (int64, bool) {
	until, waiting := int64(0), false
	for _, i := range t.inputs {
		switch q := &t.queues[i]; {
		case len(q.head()) > 0:
			waiting = true
		case t.awaitsFetch(q):
			until = max(until, q.emptySince+fetchWaitMS)
		}
	}
	return until, waiting && until > 0 && !t.isolated.reached
}

// peek finds the turn of the next record of a source. It returns false if there is none.
func (t *Task) peek(source int) bool {
	q := &t.queues[source]
	head := q.head()
	switch {
	case len(head) == 0, q.rereads():
		return false
	case q.sorter != nil && !q.sorter.overdue:
		q.turn = q.sorter.heap[0].turn
	case q.source.Internal, q.source.Redrive:
		q.turn = turnOf(&head[0])
	case q.unsorted != nil:
		q.turn.Turn = q.unsortedTurn()
	case head[0].Offset < q.loaded:
		q.turn.Turn = q.turnAt(plan.NoTime, &head[0])
	case !q.peeked:
		after, doubt := q.readTime().After(t.processor.EventTime(source, &head[0]), head[0].Timestamp, q.source.Guards)
		q.peeked, q.turn.Turn, q.promise = true, q.turnAt(after.Time, &head[0]), after.Time
		if q.seen = max(q.seen, after.Time); doubt == watermark.Unconfirmed && !t.refutes(source, after, head[1:]) {
			q.turn.Time = after.Jump
		}
	}
	return true
}

// refutes reports whether the next record shows that a jump comes from a wrong clock. Otherwise the record with the jump
// waits for its own time, although that does not count yet: a table that changes twice a year must not get its rows half a
// year early.
func (t *Task) refutes(source int, jumped watermark.PartitionTime, next []plan.Record) bool {
	if len(next) == 0 {
		return false
	}
	after, _ := jumped.After(t.processor.EventTime(source, &next[0]), next[0].Timestamp, t.queues[source].source.Guards)
	return after.Time < jumped.Jump
}

// hasTurn reports whether the next record of an ordered source may run. It is the earliest one that the task has, so the
// question is whether an earlier one can still come.
func (t *Task) hasTurn(source int) bool {
	turn := &t.queues[source].turn
	for _, i := range t.ordered {
		q := &t.queues[i]
		promise := q.time.Time
		switch {
		case q.rereads():
			return t.await(i)
		case q.sorter != nil && q.sorter.overdue: // it reads no further until that record has run
			promise = math.MaxInt64
		case q.unsorted != nil:
			if promise = q.unsorted.promise(); i == source && turn.Partition != plan.HandedOver {
				promise++ // further records with the same time have greater offsets
			}
		case q.sorter != nil:
			promise = q.writers.Time
		case len(q.head()) > 0:
			promise = math.MaxInt64
		}
		if mutant.Is(mutant.TieNotAwaited) && promise == turn.Time {
			continue
		}
		// The rows of a backfill have no rank, and can come through any source.
		if safe := promise > turn.Time || promise == turn.Time && turn.Rank > 0 && q.rank > turn.Rank; !safe && (!t.isProvenEmpty(i) || t.awaitsHeld(i, turn.Time)) {
			return t.await(i)
		}
	}
	return true
}

// isProvenEmpty reports whether no record that could precede the next one is on its way to a source.
//
// A busy writer can still close windows, when a partition becomes idle or by the clock. Neither happens at the end of a replay, so
// the task would wait for ever. It then continues without them.
func (t *Task) isProvenEmpty(source int) bool {
	q := &t.queues[source]
	if !t.isDue(&q.proof) || !t.hasNeeded(&q.proof, source) {
		return false
	}
	w := t.withheld(source)
	return q.proof.Draining || !(q.source.Held && w.Busy || w.Expects || q.expects())
}

// withheld describes the results that operators before a source hold, or held during the proof of order.
func (t *Task) withheld(source int) plan.Watermark {
	q := &t.queues[source]
	return q.writers.Merge(q.proof.Inputs[source].Withheld)
}

// awaitsHeld reports whether an earlier operator holds a result for a source that can come before a turn. That operator will emit it even if its
// own input is quiet, provided that one of its leaders has got far enough. So the task commits how far it has seen its inputs.
func (t *Task) awaitsHeld(source int, time int64) bool {
	due, proof := t.withheld(source).Due, &t.queues[source].proof
	if due == 0 || due-1 > time || proof.Draining {
		return false
	}
	lead := proof.Inputs[source].Lead
	for _, i := range t.ordered {
		q := &t.queues[i]
		if head := q.head(); q.source.Leads && q.sorter == nil && len(head) > 1 && q.committedSeen < due {
			// With the last record that the task has, one commit releases the results for all of them.
			t.moved = head[len(head)-1] // see skipMoved
			after, _ := q.readTime().After(t.processor.EventTime(i, &t.moved), t.moved.Timestamp, q.source.Guards)
			q.seen, t.moved = max(q.seen, after.Time), plan.Record{}
		}
		lead, t.dirty = max(lead, q.greatestSeen()), t.dirty || q.greatestSeen() != q.committedSeen
	}
	return due <= lead
}

// await notes that the task waits for a source, and returns false.
func (t *Task) await(source int) bool {
	if t.awaited = source; t.cfg.Hurry != nil {
		t.cfg.Hurry()
	}
	return false
}

// isDue reports whether the task has a record that has waited long enough. Then so has its earliest record, because that
// must run before it.
func (t *Task) isDue(p *plan.Progress) bool {
	for _, i := range t.ordered {
		switch q := &t.queues[i]; {
		case i >= len(p.Inputs):
		case q.inherits && len(p.Inputs[i].Due) > 0, !q.inherits && q.position() < ofPartition(t, p.Inputs[i].Due, 0):
			return true // inherited records are older than every proof
		}
	}
	return false
}

// hasNeeded reports whether the task has all records of a source that the due records wait for.
func (t *Task) hasNeeded(p *plan.Progress, source int) bool {
	q := &t.queues[source]
	return !q.inherits && source < len(p.Inputs) && q.read() >= ofPartition(t, p.Inputs[source].Needed, math.MaxInt64)
}

// ofPartition returns the element for the partition of a task.
func ofPartition[T any](t *Task, list []T, otherwise T) T {
	if int(t.cfg.ID.Partition) < len(list) {
		return list[t.cfg.ID.Partition]
	}
	return otherwise
}

// absorb reads the watermark records of a repartition topic, and the records that have to be sorted. It stops as soon as a record
// can run, so a task that waits for another source does not fill its memory.
func (t *Task) absorb(q *queue) {
	if s := q.sorter; s != nil && !q.source.Ordered && !q.rereads() { // a former program has left it, and it gets no further records
		if len(s.heap) > 0 {
			return
		}
		q.sorter = nil
	}
	s := q.sorter
	if s != nil {
		q.resumeSorter()
	}
	for q.at < len(q.records) {
		r := &q.records[q.at]
		if s != nil && (s.overdue || r.Offset >= s.reread && (!q.source.Ordered || s.earliest() < q.writers.Time)) {
			return
		}
		if time, ok := plan.WatermarkRecordOf(r); ok {
			q.writers.Time = max(q.writers.Time, time)
		} else if s == nil || !s.take(r, turnOf(r), plan.Read, watermark.Input{}) {
			return
		}
		t.dirty = true
		t.skip(q, 1)
	}
}

// resumeSorter prepares a sorter without records for further ones, so that one record from the future does not end the sorting of all others.
func (q *queue) resumeSorter() {
	if s := q.sorter; len(s.heap) == 0 && !s.overdue && !q.rereads() {
		s.released = first
	}
}

// nextRecords returns up to limit records of the chosen source that can run without another choice.
func (t *Task) nextRecords(source, limit int) []plan.Record {
	q := &t.queues[source]
	if t.comparesTurns() {
		limit = 1
	}
	records := q.head()
	records = records[:min(limit, len(records))]
	for n := 1; q.source.Internal && n < len(records); n++ {
		if _, ok := plan.WatermarkRecordOf(&records[n]); ok {
			records = records[:n]
		}
	}
	for n := 1; !q.source.Internal && n < len(records); n++ {
		if q.beginsUnsorted(&records[n]) {
			records = records[:n]
		}
	}
	return t.isolated.bound(source, records)
}

// consume removes the next n records of a queue, which are processed.
func (t *Task) consume(q *queue, n int) {
	t.records += uint64(n)
	if q.source.Ordered {
		if (q.peeked || q.sorter != nil) && q.turn.Time != plan.NoTime {
			if q.sorter == nil && q.readTime().Jump == q.turn.Time { // it has waited for a time that does not count yet
				q.turn.Time = q.promise
			}
			if q.turn.Compare(&t.latest) < 0 && t.cfg.OutOfOrder != nil {
				t.cfg.OutOfOrder(q.topic)
			}
			t.reach(&q.turn.Turn)
		}
		t.awaited = -1
	}
	q.peeked = false
	if s := q.sorter; s != nil && !s.overdue {
		s.release()
		t.taken++
		return
	} else if s != nil {
		if s.overdue = false; q.unsorted != nil {
			q.unsorted.Input = q.unsorted.afterOverdue
		}
	}
	t.skip(q, n)
}

// skip moves past n records of the chunk.
func (t *Task) skip(q *queue, n int) {
	t.taken += n
	if q.at += n; q.at == len(q.records) {
		q.empty(t.cfg.WallTime())
		t.emptied = true
	}
}
