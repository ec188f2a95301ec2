package task

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// sortedQueue offers a partition's records in turn order, each exactly once even across restarts. It is the part that
// the two sorting inputs share.
//
// It needs no store, because the topic still has the waiting records. It relies on this invariant instead: from the
// oldest waiting record up to the last record read, exactly those with keys up to the last released key are processed.
//
//	offset   7        8      9        10     11
//	time     50       20     60       30     40
//	         waiting  done   waiting  done   unread
//
// Here the task commits offset 7, with "read until 11, released time 30". The next run recovers by reading 7 to 10
// again, and skips 8 and 10. The queue has no head until it has recovered.
//
// If offset 11 had time 25, letting it wait would break the invariant. Such a record is overdue. It stays in the
// buffer, becomes the head, and blocks further reading until it has run.
type sortedQueue struct {
	unread  *fetchBuffer
	waiting sorter
	// released is the key of the last record that left the sorter. It is valid if hasReleased is set.
	released    checkpoint.SortKey
	hasReleased bool
	// recoverUntil is the offset up to which the previous run had read.
	recoverUntil int64
	// overdue is the stamp of the first unread record if that is overdue, and otherwise nil.
	overdue *plan.Stamp
}

// openSortedQueue returns a queue that continues from a saved sorter, which can be nil.
func openSortedQueue(p *partition, saved *checkpoint.Sorter) *sortedQueue {
	q := &sortedQueue{unread: &p.buffer, waiting: sorter{memory: sortMemory{limit: p.host.cfg.SortBytes, spill: p.host.cfg.Spill}}}
	if saved == nil {
		return q
	}
	q.recoverUntil = saved.ReadUntil
	if saved.Released != nil {
		q.released = *saved.Released
		q.hasReleased = true
	}
	return q
}

// saveSorter returns nil if the committed offset alone says which records are processed.
func (q *sortedQueue) saveSorter() *checkpoint.Sorter {
	if !q.hasReadAhead() {
		return nil
	}
	saved := &checkpoint.Sorter{ReadUntil: q.readUntil()}
	if q.hasReleased {
		saved.Released = new(q.released)
	}
	return saved
}

func (q *sortedQueue) isRecovering() bool { return q.unread.offset() < q.recoverUntil }

func (q *sortedQueue) hasOverdue() bool { return q.overdue != nil }

// readUntil returns the offset up to which this run or an earlier one has read.
func (q *sortedQueue) readUntil() int64 { return max(q.unread.offset(), q.recoverUntil) }

func (q *sortedQueue) hasReadAhead() bool { return q.position() < q.readUntil() }

// resetIfEmpty forgets the last released key once no record is waiting. Otherwise, after a single record from the
// future, all further records would count as overdue and bypass the sorter.
func (q *sortedQueue) resetIfEmpty() {
	if !q.hasReadAhead() && !q.hasOverdue() {
		q.hasReleased = false
	}
}

// shouldRead reports whether the input should call sortNext, given the least time that unread records can have.
// Reading stops as soon as the head is certain, so a task that waits for another source doesn't fill its memory.
func (q *sortedQueue) shouldRead(leastUnread int64) bool {
	if q.unread.isEmpty() || q.hasOverdue() {
		return false
	}
	return q.isRecovering() || leastUnread <= q.waiting.earliestTime()
}

// sortNext moves the first unread record, which has the given stamp, into the sorter, unless it is overdue or already
// processed. clock is what a checkpoint will need if that record is the oldest waiting one.
func (q *sortedQueue) sortNext(stamp plan.Stamp, clock restartClock) error {
	r := &q.unread.records[0]
	key := checkpoint.SortKey{Turn: stamp.Turn, Offset: r.Offset}
	switch {
	case !q.hasReleased || key.Compare(&q.released) > 0:
		e := entry{key: key, oldest: restartPoint{r.Offset, clock}, record: [1]plan.Record{*r}, origin: stamp.Origin}
		e.isAnnounced = r.Offset < q.unread.announcedUntil
		q.unread.skip(1)
		return q.waiting.add(&e)
	case q.isRecovering(): // the previous run has processed it
		q.unread.skip(1)
	default:
		q.overdue = new(stamp)
	}
	return nil
}

// stopAtNext makes the first unread record the head because its turn can't be computed, for example during an outage of
// the schema registry. Processing the record will fail, and the owner will retry it. Sorting it with a guessed turn
// would break the invariant, because the next run would compute a different one.
func (q *sortedQueue) stopAtNext() { q.overdue = &plan.Stamp{Turn: noTurn} }

func (q *sortedQueue) hasHead() bool {
	if q.hasOverdue() {
		return true
	}
	return !q.isRecovering() && !q.waiting.isEmpty()
}

// headStamp returns the turn and origin of the head, which must exist.
func (q *sortedQueue) headStamp() plan.Stamp {
	if q.hasOverdue() {
		return *q.overdue
	}
	e := q.waiting.earliest()
	return plan.Stamp{Turn: e.key.Turn, Origin: e.origin}
}

// The remaining methods implement parts of orderedInput.

func (q *sortedQueue) peek() (plan.Turn, bool) {
	if !q.hasHead() {
		return plan.Turn{}, false
	}
	return q.headStamp().Turn, true
}

func (q *sortedQueue) turnInModel() (plan.Turn, bool) { return q.peek() }

func (q *sortedQueue) examinedUntil() (int64, bool) { return q.unread.offset(), !q.isRecovering() }

func (q *sortedQueue) canBatch() bool { return false }

// head returns at most one record, whatever the limit is.
func (q *sortedQueue) head(int) []plan.Record {
	switch {
	case !q.hasHead():
		return nil
	case q.hasOverdue():
		return q.unread.first(1)
	default:
		return q.waiting.earliest().record[:]
	}
}

func (q *sortedQueue) consume(int) error {
	if q.hasOverdue() {
		q.overdue = nil
		q.unread.skip(1)
		return nil
	}
	q.released = q.waiting.earliest().key
	q.hasReleased = true
	q.unread.effort.steps++
	return q.waiting.removeEarliest()
}

func (q *sortedQueue) position() int64 {
	if oldest, ok := q.waiting.oldest(); ok {
		return oldest.offset
	}
	return q.unread.offset()
}
