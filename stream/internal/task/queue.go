package task

import (
	"math"

	"github.com/leatlog/leat/internal/app/plan"
)

// queue contains the waiting records of a source partition, one chunk at a time.
type queue struct {
	topic      string
	topicID    [16]byte // zero if it is not known
	reads      bool
	records    []plan.Record // belong to the owner, which does not change them until the queue is empty
	at         int           // index of the next record
	next       int64         // offset after the chunk; -1 before Begin
	epoch      int32         // leader epoch of the chunk
	committed  int64         // committed offset, or -1
	begin      int64         // offset for Rewind: the committed one, or that of Begin
	caughtUp   bool          // all records of the partition were added
	calling    int64         // Calling of the committed note
	emptySince int64         // wall time at which the queue became empty
	watermark  int64         // highest event time since the task has started, or -1
	idle       int64         // time in ms that other queues wait while this one is empty
}

// position returns the offset of the next record.
func (q *queue) position() int64 {
	if q.at < len(q.records) {
		return q.records[q.at].Offset
	}
	return q.next
}

func (q *queue) empty(now int64) {
	q.records, q.at, q.caughtUp, q.emptySince = nil, 0, false, now
}

// Needs reports whether the queue of a source is empty. Only then Add may be called.
func (t *Task) Needs(source int) bool {
	q := &t.queues[source]
	return q.reads && q.at == len(q.records)
}

// Add adds the next records of a source. next is the offset after them, and epoch the leader epoch of the last one. The
// caller must not change the records until Needs returns true. Without records, Add only moves the position, for example
// after control records.
func (t *Task) Add(source int, records []plan.Record, next int64, epoch int32) {
	q := &t.queues[source]
	q.caughtUp = false
	q.epoch = epoch
	if len(records) == 0 {
		if next > q.next {
			q.next = next
			t.dirty = true
		}
		return
	}
	q.records, q.at, q.next = records, 0, next
}

// CaughtUp tells the task that all records of a source were added. Other sources then do not wait for it.
func (t *Task) CaughtUp(source int) { t.queues[source].caughtUp = true }

// choose returns the queue whose next record has the lowest timestamp. It returns -1 if there is none, or if an empty
// queue may get a record with a lower one.
func (t *Task) choose() int {
	best, holds := -1, false
	lowest := int64(math.MaxInt64)
	for i := range t.queues {
		q := &t.queues[i]
		if !q.reads {
			continue
		}
		if q.at == len(q.records) {
			holds = holds || t.holdsBack(q)
			continue
		}
		if ts := q.records[q.at].Timestamp; best < 0 || ts < lowest {
			best, lowest = i, ts
		}
	}
	if holds || best >= 0 && t.isolated.stops(best, &t.queues[best]) {
		return -1
	}
	return best
}

// holdsBack reports whether the other queues wait for an empty one.
func (t *Task) holdsBack(q *queue) bool {
	return !q.caughtUp && len(t.queues) > 1 && t.cfg.WallTime()-q.emptySince < q.idle
}

// WaitsUntil returns the wall time in milliseconds at which Process stops waiting for empty queues. It returns false if
// no record waits.
func (t *Task) WaitsUntil() (int64, bool) {
	until, waiting := int64(0), false
	if t.isolated.reached {
		return 0, false
	}
	for i := range t.queues {
		q := &t.queues[i]
		switch {
		case !q.reads:
		case q.at < len(q.records):
			waiting = true
		case t.holdsBack(q):
			until = max(until, q.emptySince+q.idle)
		}
	}
	return until, waiting && until > 0
}

// runLength returns the number of records of queue i, at most limit, that are due before the next record of any other queue.
func (t *Task) runLength(i, limit int) int {
	q := &t.queues[i]
	bound := int64(math.MaxInt64)
	for j := range t.queues {
		if o := &t.queues[j]; j != i && o.at < len(o.records) {
			bound = min(bound, o.records[o.at].Timestamp)
		}
	}
	limit = t.isolated.bound(i, q, min(limit, len(q.records)-q.at))
	if bound == math.MaxInt64 {
		return limit
	}
	n := 1
	for n < limit && q.records[q.at+n].Timestamp <= bound {
		n++
	}
	return n
}

// Offset is an offset to commit.
type Offset struct {
	// Topic is the source's topic, by its full name.
	Topic string
	// Offset is the next offset to process, and LeaderEpoch the leader epoch of the record before it, or -1.
	Offset      int64
	LeaderEpoch int32
	// Note is committed with the offset. [Task.Begin] gets it back. See [plan.Note].
	Note string
}

// Offsets appends the offsets of the sources whose offset or Note.Calling has changed since the last commit. If there are
// none, for example after a timer, it appends the first one, because the commit needs a note.
func (t *Task) Offsets(dst []Offset) []Offset {
	add := func(q *queue) {
		note := plan.Note{StreamTime: t.streamTime, Commits: t.commits + 1, Topic: q.topicID, Calling: t.calling}
		dst = append(dst, Offset{Topic: q.topic, Offset: q.position(), LeaderEpoch: q.epoch, Note: note.String()})
	}
	before := len(dst)
	for i := range t.queues {
		if q := &t.queues[i]; q.reads && q.position() >= 0 && (q.position() != q.committed || q.calling != t.calling) {
			add(q)
		}
	}
	for i := range t.queues {
		if q := &t.queues[i]; len(dst) == before && q.reads && q.position() >= 0 {
			add(q)
		}
	}
	return dst
}

// Position returns the next offset of a source to process.
func (t *Task) Position(source int) int64 { return t.queues[source].position() }
