package task

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// topicInput reads an ordinary input partition. A record's turn has the partition time, which is the greatest event
// time so far. Partition time never goes back, so the records are already in turn order.
//
// A record that makes a large step runs at its own time before the step is confirmed, see input_step.go. If a straggler
// follows it, the straggler has an earlier turn, and is counted as out of order.
type topicInput struct {
	*externalPartition
	// time is the partition time after the last stamped record.
	time watermark.PartitionTime
	// followed is the time to which the watermark has advanced while the partition was idle.
	followed int64
	// drainEnds is the latest [plan.InputProgress.DrainEnds].
	drainEnds []int64

	examined examinedHead
	// mustExamine is set if a batch has stopped before a large step.
	mustExamine bool
}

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
	in.examineIfNeeded()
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
	in.examine(head)
	return in.turnAt(in.examined.turn, head), in.examined.state != awaitingRecords
}

func (in *topicInput) turnInModel() (plan.Turn, bool) {
	if in.examined.state == unexamined {
		return plan.Turn{}, false
	}
	return in.turnAt(in.examined.turn, &in.buffer.records[0]), true
}

func (in *topicInput) mayPrecede(turn plan.Turn, isOwn bool) bool {
	switch {
	case in.buffer.isEmpty():
		return in.mayPrecedeFrom(in.lastStep(), turn)
	case in.examined.isUndecided() && !isOwn:
		// If further records show that the step came from a wrong clock, the head's turn moves back, and may then precede another
		// input's head.
		return in.mayPrecedeFrom(in.examined.step.Time, turn)
	default:
		return false // further records queue up behind the head
	}
}

// examinedUntil counts the partition's last records as examined, even though they leave a step undecided. An offset snapshot
// can then show that no further record follows, which lets earlier heads of other inputs run.
func (in *topicInput) examinedUntil() (int64, bool) {
	if in.examined.state == lastRecords {
		return in.buffer.end, true
	}
	return in.buffer.offset(), true
}

func (in *topicInput) withheld() plan.Watermark { return plan.Watermark{} }

// canBatch returns false if the watermark, or a record with an unconfirmed step, has advanced past the partition time. Timers
// may then have fired that its next records should have preceded, so each record must be checked and, if necessary,
// counted as out of order.
func (in *topicInput) canBatch() bool { return max(in.followed, in.time.Jump) <= in.time.Time }

func (in *topicInput) head(limit int) []plan.Record {
	switch {
	case in.examined.state == awaitingRecords:
		return nil
	case in.examined.isStep:
		limit = 1
	}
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
	_, turn, _ := in.timeAfter(r, eventTime)
	return in.stampAt(turn, r).Turn
}

// timeAfter returns the partition's time after the next record, and the time of that record's turn. doubt is set if the turn
// doesn't use the event time.
func (in *topicInput) timeAfter(r *plan.Record, eventTime int64) (_ watermark.PartitionTime, turn int64, doubt watermark.Doubt) {
	if h := &in.examined; h.isStep && in.isExamined(r) {
		if h.isWrong {
			doubt = watermark.Unconfirmed
		}
		return h.after, h.turn, doubt
	}
	if in.isLoadedFirst(r) {
		return in.time, in.time.Time, watermark.NoDoubt
	}
	after, doubt := in.time.After(eventTime, r.Timestamp, in.spec.Guards)
	if doubt == watermark.Unconfirmed { // no operator of this task needs the record's turn
		doubt = watermark.NoDoubt
	}
	return after, in.latest(after), doubt
}

func (in *topicInput) stamp(r *plan.Record, eventTime int64) plan.Stamp {
	in.countEventTime(r, eventTime)
	after, turn, doubt := in.timeAfter(r, eventTime)
	in.noteTime(r, eventTime, turn)
	if turn > in.time.Time && turn == eventTime {
		in.times.Reach(eventTime, r.Offset)
	}
	in.time = after
	if doubt != watermark.NoDoubt && in.spec.Timed {
		in.warnOfClock(r, eventTime, doubt)
	} else if in.isTrustedAheadOfClock(r) {
		in.warnOfFutureTime(r, eventTime)
	}
	return in.stampAt(turn, r)
}

func (in *topicInput) consume(n int) error {
	in.examined.state = unexamined
	in.examined.isStep = false
	return in.partition.consume(n)
}

// reached returns the time that the partition has reached through processed records or by being idle. Unlike
// watermark, it ignores the next record's time.
func (in *topicInput) reached() int64 { return max(in.time.Time, in.followed) }

func (in *topicInput) watermark(horizon int64) plan.Watermark {
	time := in.reached()
	if in.isPostponedAt(horizon) {
		time = max(time, horizon)
	} else if in.examined.state != unexamined {
		// Nothing earlier can follow the head, so advance to its time. Otherwise a source with few records would hold back
		// all windows until its head runs.
		time = max(time, min(in.examined.after.Time, horizon))
	}
	return plan.Watermark{Time: time, Busy: time < min(in.lastStep(), horizon)}
}

func (in *topicInput) observe(p *plan.InputProgress) bool {
	in.learnLoadedUntil(p)
	in.drainEnds = p.DrainEnds
	return in.acceptLastStep(p)
}

// acceptLastStep advances the watermark to an unconfirmed last record once no record is expected to follow it. It reports
// whether the watermark has moved.
func (in *topicInput) acceptLastStep(p *plan.InputProgress) bool {
	if in.time.Jump <= in.reached() || !in.buffer.isEmpty() || in.inherits() {
		return false
	}
	end, ok := in.endIn(p)
	isIdle := ok && end >= in.buffer.end && in.isIdleIn(p)
	if !isIdle && !in.host.cfg.Testing {
		return false
	}
	moved := in.follow(min(in.lastStep(), in.drain.horizon))
	if moved {
		in.host.markDirty()
	}
	return moved
}

func (in *topicInput) follow(time int64) bool {
	if time <= max(0, in.reached()) {
		return false
	}
	in.followed = time
	return true
}

func (in *topicInput) greatestSeen() int64 {
	return max(in.seen, in.leadingTime(in.time.Time, in.lastStep()), in.followed)
}

// seeAhead raises seen to the last fetched record's event time, without decoding the records in between. Those
// records could show that time to be wrong, so it is used only if the partition already has a time and the difference
// isn't a jump.
func (in *topicInput) seeAhead() {
	records := in.buffer.records
	if len(records) < 2 || in.examined.state != decided {
		return
	}
	last := &records[len(records)-1]
	eventTime, _ := in.host.eventTime(in.index, last)
	after, _ := watermark.PartitionTime{Time: in.examined.after.Time, Jump: plan.NoTime}.After(eventTime, last.Timestamp, in.spec.Guards)
	in.seen = max(in.seen, after.Time)
}

func (in *topicInput) postponeHead(time int64) bool {
	horizon := in.drain.horizon
	switch {
	case in.drain.leavesUnread(in.spec):
		return true
	case time < horizon:
		return false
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
