package task

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/app/watermark"
	"github.com/leatlog/leat/internal/mutant"
)

// stamp returns the stamp of a record of the running queue, and moves the time of its partition.
func (t *Task) stamp(r *plan.Record, eventTime int64) plan.Stamp {
	q := t.running
	switch {
	case q.source.Internal:
		return plan.StampOf(r)
	case q.source.Redrive: // a dead letter has had its turn, and counts wherever its windows are still open
		return plan.Stamp{Turn: plan.Turn{Time: t.streamTime, Rank: plan.LastRank, Partition: t.cfg.ID.Partition}, Origin: plan.Exempt}
	case q.unsorted != nil:
		return t.stampUnsorted(q, r, eventTime)
	}
	if r.Offset < q.loaded {
		eventTime = plan.NoTime
	}
	time, doubt := q.readTime().After(eventTime, r.Timestamp, q.source.Guards)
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
	return plan.Turn{Time: time, Rank: q.source.Rank, Partition: q.readPartition(), Offset: r.Offset}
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
	w := q.writers.Skipping()
	if q.rereads() {
		w.Time = plan.NoTime
	} else if q.sorter != nil && !mutant.Is(mutant.WatermarkPassesSorter) {
		w.Time = min(w.Time, q.sorter.earliest())
	}
	return w
}

// reached returns [plan.CommitMetadata.Reached].
func (q *queue) reached() int64 {
	switch {
	case !q.source.Follows:
		return 0
	case q.unsorted != nil:
		return max(0, q.unsortedWatermark().Time)
	}
	return max(0, q.time.Time, q.followed)
}

// greatestSeen returns [plan.CommitMetadata.Seen].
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

// announce writes watermark records to the repartition topics whose watermark has changed. It follows a flush.
func (t *Task) announce() error {
	for i := range t.sinks {
		s, feeds := &t.sinks[i], t.cfg.Sub.Sinks[i].Feeds
		if len(feeds) == 0 || t.cfg.Sub.Sinks[i].HandsOver || t.processor.Watermark(i) == s.announced {
			continue
		}
		s.announced = t.processor.Watermark(i)
		m := plan.WatermarkRecord{Watermark: s.announced, Writer: t.cfg.ID.Partition}
		for _, source := range feeds {
			m.Writers = max(m.Writers, t.cfg.Partitions[source])
		}
		if m.Writer >= m.Writers { // only other sources have this partition
			continue
		}
		headers := m.Headers()
		for partition := range s.partitions {
			if err := s.out.Append(partition, max(0, m.Time), nil, nil, headers); err != nil {
				return t.wrap(fmt.Errorf("write a watermark to topic %q: %w", t.cfg.Sub.Sinks[i].FullName(t.cfg.App), err))
			}
		}
	}
	return nil
}

// followProgress takes newer proofs, and lets watermarks pass idle partitions. It reports whether one has moved.
func (t *Task) followProgress() (moved bool) {
	if !t.follows {
		return false
	}
	p := t.cfg.Progress()
	t.followOutputs(&p)
	t.restIdle(&p)
	for _, i := range t.inputs {
		if q := &t.queues[i]; q.loaded < 0 && p.Snapshots > 0 {
			if q.loaded = ofPartition(t, p.Inputs[i].Ends, -1); q.loaded >= 0 {
				t.dirty, t.taken = true, t.taken+1
			}
		}
	}
	if !t.isDue(&t.proof) || !slices.ContainsFunc(t.ordered, func(i int) bool { return !t.hasNeeded(&p, i) }) {
		t.proof = p
	}
	if p.Snapshots < t.skipped+2 { // the snapshot after skipped may have begun before the watermarks were remembered
		return false
	}
	if t.idleness.Snapshots == 0 || t.hasIdleWriters(&p) {
		t.idleness = p
	}
	if t.hasIdleWriters(&t.idleness) {
		moved = t.skipIdle(t.idleness.Inputs)
		t.dirty = t.dirty || moved
		t.noteSkip(&t.idleness, moved)
		t.idleness, t.skipped = plan.Progress{}, p.Snapshots
	}
	return moved
}

// hasIdleWriters reports whether the task has read all records of the writers that were idle at a snapshot.
func (t *Task) hasIdleWriters(p *plan.Progress) bool {
	return !slices.ContainsFunc(t.inputs, func(i int) bool {
		return slices.Contains(p.Inputs[i].IdleWriters, true) && t.queues[i].read() < ofPartition(t, p.Inputs[i].Ends, 0)
	})
}

// skipIdle reports whether a watermark has moved.
func (t *Task) skipIdle(inputs []plan.InputProgress) (moved bool) {
	for _, i := range t.inputs {
		q, idle := &t.queues[i], inputs[i].IdleWriters
		q.writers.Grow(len(idle))
		// Writers beyond the end are those of an input topic that was created again with fewer partitions.
		if q.writers.SkipIdle(func(writer int) bool { return len(idle) > 0 && (writer >= len(idle) || idle[writer]) }) {
			moved = true
		}
		if q.source.Follows && ofPartition(t, inputs[i].Idle, false) && q.follow(inputs[i].Reached) {
			moved = true
		}
	}
	return t.processor.SkipIdle(func(source int) bool { return ofPartition(t, inputs[source].Idle, false) }) || moved
}

// maxInputBytes keeps the commit metadata below the 4096 bytes that brokers accept by default. It has room for about 500 writers.
const maxInputBytes = 2400

// inputText returns [plan.CommitMetadata.Input]: varints in base64.
//
//	input topic        | partition time | jump | end of the records that are loaded first |
//	unsorted input     | see saveUnsorted |
//	repartition topic  | watermark | offset to read again | turn of the last released record (5) | writer | ... |
//
// The path of that turn follows behind a dot, also in base64.
// A writer is eight times the distance of its time from the watermark, plus 1 if it is busy, 2 if it expects records, and 4 if the
// distance of its Due follows. If there are too many writers, the
// text has none. After a restart the watermark then waits until each has written another watermark record or is idle.
func (q *queue) inputText() string {
	var b []byte
	path := ""
	add := func(numbers ...int64) {
		for _, n := range numbers {
			b = binary.AppendVarint(b, n)
		}
	}
	switch {
	case q.unsorted != nil:
		numbers, released := q.saveUnsorted()
		if add(numbers...); released != "" {
			path = "." + base64.RawURLEncoding.EncodeToString([]byte(released))
		}
	case !q.source.Internal && q.loaded >= 0 && (q.time != watermark.NoRecords || q.source.LoadFirst):
		add(q.time.Time, q.time.Jump, q.loaded)
	case q.source.Internal && q.source.Timed, q.sorter != nil:
		least, reread, released := q.writers.Value().Time, int64(0), turn{}
		if s := q.sorter; s != nil && q.position() < max(s.reread, q.read()) {
			reread, released = max(s.reread, q.read()), s.released
		}
		add(least, reread, released.Time, int64(released.Rank), int64(released.Partition), released.Offset, released.offset)
		if released.Path != "" && !mutant.Is(mutant.ReleasedPathForgotten) {
			path = "." + base64.RawURLEncoding.EncodeToString([]byte(released.Path))
		}
		fixed := len(b)
		for _, w := range q.writers.Parts() {
			n := 8 * (w.Time - least)
			for bit, set := range [...]bool{w.Busy, w.Expects, w.Due != 0} {
				if set {
					n |= 1 << bit
				}
			}
			if add(n); w.Due != 0 {
				add(w.Due - least)
			}
		}
		if len(b)+len(released.Path) > maxInputBytes {
			b = b[:fixed]
		}
	}
	return base64.RawURLEncoding.EncodeToString(b) + path
}

// restore returns the time of a queue to that of its last commit.
func (q *queue) restore(sortBytes int) {
	var n []int64
	numbers, encodedPath, _ := strings.Cut(q.committedInput, ".")
	path, _ := base64.RawURLEncoding.DecodeString(encodedPath)
	b, _ := base64.RawURLEncoding.DecodeString(numbers) // metadata of another program counts as none
	for number, size := binary.Varint(b); size > 0; number, size = binary.Varint(b) {
		n, b = append(n, number), b[size:]
	}
	q.time, q.writers, q.sorter, q.peeked, q.loaded = watermark.NoRecords, watermark.NewMinimum(plan.NoTime, 0), nil, false, 0
	if q.split, q.inherits, q.seeks = q.committedSplit, q.committedSplit.Inherits(q.partition), false; q.inherits {
		q.next = q.split.Next
	}
	q.seen = q.committedSeen
	if q.followed = plan.NoTime; q.source.Follows && q.committedReached > 0 {
		q.followed = q.committedReached
	}
	released, reread := first, int64(0)
	switch q.unsorted = nil; {
	case !q.source.Internal && len(n) == unsortedNumbers:
		q.restoreUnsorted(n, string(path), sortBytes)
	case !q.source.Internal && len(n) == 3:
		q.time, q.loaded = watermark.PartitionTime{Time: n[0], Jump: n[1]}, n[2]
	case q.source.LoadFirst:
		q.loaded = -1
	case q.source.Internal && len(n) >= 7:
		if reread = n[1]; reread > 0 {
			released = turn{plan.Turn{Time: n[2], Rank: int32(n[3]), Partition: int32(n[4]), Offset: n[5], Path: string(path)}, n[6]}
		}
		var writers []plan.Watermark
		for rest := n[7:]; len(rest) > 0; rest = rest[1:] {
			w := plan.Watermark{Time: n[0] + rest[0]>>3, Busy: rest[0]&1 != 0, Expects: rest[0]&2 != 0}
			if rest[0]&4 != 0 && len(rest) > 1 {
				w.Due, rest = n[0]+rest[1], rest[1:]
			}
			writers = append(writers, w)
		}
		q.writers = watermark.NewMinimum(n[0], len(writers))
		for writer, w := range writers {
			q.writers.Set(writer, w)
		}
	}
	if q.source.Internal && q.source.Ordered || reread > 0 { // a changed topology must skip the processed records, too
		q.sorter = newSorter(sortBytes, released, reread)
	}
}
