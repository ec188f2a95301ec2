package task

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// topicInput reads an ordinary input partition. A record's turn has the partition time, which is the greatest event
// time so far. Partition time never goes back, so the records are already in turn order.
//
// # Jumps
//
// Suppose that the partition time is in March, and the head's event time is in June. The guard against wrong clocks
// keeps the partition time in March for now, so the head's stamp is in March too. But when should the head run?
//
//   - If the following record is from March again, the head has a wrong clock and must run now. If it waited for June,
//     three months of other input would overtake the good records that are queued behind it.
//   - If the following record is from June or later, the topic just changes rarely, as a price list does. The head
//     must wait for June, or April's orders would join against June's price.
//   - If the following record hasn't been fetched, the input asks for it. Meanwhile the head waits for June, but nothing
//     may overtake it without a proof that the partition has no further record.
//
// Only the directly following record is consulted. If it has no event time, or if the head is the last inherited record,
// nothing confirms the jump, and the head runs now. A head that has waited keeps its stamp from March, so it is counted
// as out of order if other records have overtaken it.
type topicInput struct {
	*externalPartition
	// time is the partition time after the last stamped record.
	time watermark.PartitionTime
	// followed is the time to which other partitions have advanced the watermark while this one was idle.
	followed int64
	// drainEnds is the latest [plan.InputProgress.DrainEnds].
	drainEnds []int64

	// headState caches what peek has found out about the head. Unless it is unexamined, afterHead is the partition
	// time that the head will lead to.
	headState headState
	afterHead watermark.PartitionTime
}

type headState uint8

const (
	unexamined    headState = iota
	ordinary                // no jump in time, or one that the following record contradicts
	undecidedJump           // a jump in time, and the following record isn't fetched yet
	confirmedJump
)

var _ externalInput = (*topicInput)(nil)

func openTopic(p *partition, saved *checkpoint.Input) *topicInput {
	in := &topicInput{externalPartition: openExternal(p, saved), time: watermark.NoRecords, followed: plan.NoTime}
	if saved.Clock != nil {
		in.time = saved.Clock.Time
	}
	if p.spec.Follows && saved.Reached > 0 {
		in.followed = saved.Reached
	}
	return in
}

func (in *topicInput) save() checkpoint.Input {
	saved := in.saveTimes(in.reached(), in.greatestSeen())
	hasState := in.time != watermark.NoRecords || in.spec.LoadFirst || in.loadedUntil > 0
	if hasState && in.loadedUntil != awaitingEnd {
		saved.Clock = &checkpoint.Clock{Time: in.time, LoadedUntil: in.loadedUntil}
	}
	return saved
}

// readAhead switches to another kind of input at the first record that may be out of turn order.
func (in *topicInput) readAhead() (input, error) {
	next := &plan.Record{Offset: in.buffer.end} // a declared disorder applies even before the first record
	if !in.buffer.isEmpty() {
		next = &in.buffer.records[0]
	}
	if in.isUnsorted(next) {
		in.split.Past = nil // a rebuild can't retrace sorted records
		return switchToUnsorted(in).readAhead()
	}
	return in, nil
}

// isUnsorted reports whether a record needs an [unsortedClock]. Records that several tasks read after a rescale never
// do, because the rescale checks that beforehand.
func (in *topicInput) isUnsorted(r *plan.Record) bool {
	return in.spec.Sorts(r) && !in.isShared(r.Offset)
}

func (in *topicInput) peek() (plan.Turn, bool) {
	if in.buffer.isEmpty() {
		return plan.Turn{}, false
	}
	head := &in.buffer.records[0]
	if in.isLoadedFirst(head) {
		return in.turnAt(plan.NoTime, head), true
	}
	if in.headState == unexamined {
		in.headState = in.examine(head)
	}
	if in.headState == undecidedJump {
		in.headState = in.decideJump()
	}
	if in.headState == ordinary {
		return in.turnAt(in.afterHead.Time, head), true
	}
	return in.turnAt(in.afterHead.Jump, head), true
}

// examine computes afterHead. A head that can't be decoded has no event time, so it runs next and reports its error.
func (in *topicInput) examine(head *plan.Record) headState {
	eventTime, _ := in.host.headEventTime(in.index, head)
	after, doubt := in.time.After(eventTime, head.Timestamp, in.spec.Guards)
	in.afterHead = after
	in.seen = max(in.seen, after.Time)
	if doubt == watermark.Unconfirmed && in.spec.Ordered {
		return undecidedJump
	}
	return ordinary
}

// decideJump looks at the record that follows the head, or asks for it.
func (in *topicInput) decideJump() headState {
	if len(in.buffer.records) == 1 {
		if in.buffer.reachedLimit() {
			return ordinary
		}
		in.buffer.retainLast()
		return undecidedJump
	}
	if in.timeAfter(in.afterHead, &in.buffer.records[1]) < in.afterHead.Jump {
		return ordinary
	}
	return confirmedJump
}

// timeAfter returns the partition time to which a record other than the head would lead.
func (in *topicInput) timeAfter(before watermark.PartitionTime, r *plan.Record) int64 {
	eventTime, _ := in.host.eventTime(in.index, r)
	after, _ := before.After(eventTime, r.Timestamp, in.spec.Guards)
	return after.Time
}

func (in *topicInput) turnInModel() (plan.Turn, bool) {
	if in.headState == unexamined {
		return plan.Turn{}, false
	}
	return in.turnAt(in.afterHead.Time, &in.buffer.records[0]), true
}

func (in *topicInput) mayPrecede(turn plan.Turn, isOwn bool) bool {
	switch {
	case in.buffer.isEmpty():
		return in.mayPrecedeFrom(in.time.Time, turn)
	case in.headState == undecidedJump && !isOwn:
		// If the following record shows that the jump came from a wrong clock, the head's turn moves back to the partition
		// time, and may then precede another input's head. If this head is already the earliest, it runs next either way.
		return in.mayPrecedeFrom(in.afterHead.Time, turn)
	default:
		return false // further records queue up behind the head
	}
}

// examinedUntil counts a head with an undecided jump as examined. An offset snapshot can then show that no record
// follows the head, which ends the wait for that record.
func (in *topicInput) examinedUntil() (int64, bool) {
	if in.buffer.retained {
		return in.buffer.end, true
	}
	return in.buffer.offset(), true
}

func (in *topicInput) withheld() plan.Watermark { return plan.Watermark{} }

// canBatch returns false if the watermark advanced past the partition time while the partition was idle. Timers may
// then have fired that its next records should have preceded, so each record must be checked and, if necessary,
// counted as out of order.
func (in *topicInput) canBatch() bool { return in.followed <= in.time.Time }

func (in *topicInput) head(limit int) []plan.Record {
	records := in.buffer.first(limit)
	for i := 1; i < len(records); i++ {
		if in.isUnsorted(&records[i]) {
			return records[:i]
		}
	}
	return records
}

func (in *topicInput) turnOf(r *plan.Record, eventTime int64) plan.Turn {
	if in.isLoadedFirst(r) {
		return noTurn
	}
	after, _ := in.time.After(eventTime, r.Timestamp, in.spec.Guards)
	return in.stampAt(after.Time, r).Turn
}

func (in *topicInput) stamp(r *plan.Record, eventTime int64) plan.Stamp {
	in.countEventTime(r, eventTime)
	after, doubt := in.time, watermark.NoDoubt
	if !in.isLoadedFirst(r) {
		after, doubt = in.time.After(eventTime, r.Timestamp, in.spec.Guards)
	}
	in.noteTime(r, eventTime, after.Time)
	if after.Time > in.time.Time {
		in.times.Reach(eventTime, r.Offset)
	}
	in.time = after
	if doubt != watermark.NoDoubt && in.spec.Timed {
		in.warnOfClock(r, eventTime, doubt)
	}
	return in.stampAt(after.Time, r)
}

func (in *topicInput) consume(n int) error {
	in.headState = unexamined
	return in.partition.consume(n)
}

// reached returns the time that the partition has reached through processed records or by being idle. Unlike
// watermark, it ignores the next record's time.
func (in *topicInput) reached() int64 { return max(in.time.Time, in.followed) }

func (in *topicInput) watermark(horizon int64) plan.Watermark {
	time := in.reached()
	if in.isPostponedAt(horizon) {
		time = max(time, horizon)
	} else if in.headState != unexamined {
		// Nothing earlier can follow the head, so advance to its time. Otherwise a source with few records would hold back
		// all windows until its head runs.
		time = max(time, min(in.afterHead.Time, horizon))
	}
	return plan.Watermark{Time: time}
}

func (in *topicInput) observe(p *plan.InputProgress) bool {
	in.learnLoadedUntil(p)
	in.drainEnds = p.DrainEnds
	return false
}

func (in *topicInput) follow(time int64) bool {
	if time <= max(0, in.reached()) {
		return false
	}
	in.followed = time
	return true
}

func (in *topicInput) greatestSeen() int64 { return max(in.seen, in.reached()) }

// seeAhead raises seen to the last fetched record's event time, without decoding the records in between. Those
// records could show that time to be wrong, so it is used only if the partition already has a time and the difference
// isn't a jump.
func (in *topicInput) seeAhead() {
	records := in.buffer.records
	if len(records) < 2 || in.headState == unexamined || in.afterHead.Time == plan.NoTime {
		return
	}
	withoutJump := watermark.PartitionTime{Time: in.afterHead.Time, Jump: plan.NoTime}
	in.seen = max(in.seen, in.timeAfter(withoutJump, &records[len(records)-1]))
}

func (in *topicInput) postponeHead(time int64) bool {
	horizon := in.drain.horizon
	switch {
	case in.drain.leavesUnread(in.spec):
		return true
	case time < horizon:
		return false
	case in.headState == undecidedJump && !in.buffer.caughtUp:
		return true // but don't tell other tasks yet, because the next chunk may move the head before the horizon
	}
	// The topic's idle partitions follow this one, and their windows must close up to the horizon too. So the checkpoint
	// has to show each new horizon as reached.
	mustFollow := in.spec.Follows && in.followed < horizon
	if mustFollow {
		in.followed = horizon
	}
	if mustFollow || !in.isPostponedAt(horizon) {
		in.announcePostponed(time)
	}
	return true
}
