package task

import (
	"fmt"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/watermark"
)

// openUnsorted returns the input for a partition that had an [unsortedClock] at its last commit.
func openUnsorted(p *partition, saved *checkpoint.Input) input {
	clock := openUnsortedClock(p, saved)
	if saved.Sorter == nil {
		return inputWithClock(clock)
	}
	// A deploy may have removed the need for order. The saved sorter still says which records are already processed.
	in := &sortedInput{unsortedClock: clock, sortedQueue: openSortedQueue(p, saved.Sorter)}
	in.released.Turn.Rank = p.rank // a deploy can change the rank, and records get the new one when they are read again
	if time := saved.Unsorted.OldestTime; time != plan.NoTime {
		in.sample = &turnSample{offset: p.buffer.offset(), time: time}
	}
	return in
}

// switchToUnsorted returns the input that continues where a topicInput has stopped.
func switchToUnsorted(from *topicInput) input {
	disorder := from.spec.DisorderMS
	return inputWithClock(&unsortedClock{
		externalPartition: from.externalPartition,
		time:              watermark.Input{PartitionTime: from.time, Promise: from.time.Time, Disorder: disorder},
		floor:             from.followed,
		disorderMS:        disorder,
	})
}

func inputWithClock(clock *unsortedClock) input {
	if clock.spec.Ordered {
		return newSortedInput(clock)
	}
	return &unsortedInput{clock}
}

// unsortedInput stamps the records of an unsorted partition and passes them on as they are, because no operator in
// this task needs them in order. A downstream task may still sort them by their stamps.
type unsortedInput struct{ *unsortedClock }

func (in *unsortedInput) save() checkpoint.Input {
	return in.saveClock(in.time, in.watermark(noHorizon))
}

func (in *unsortedInput) readAhead() (input, error) {
	// A drain must process exactly the records before its horizon, and these are mixed with later ones.
	if in.drain.active && !in.drain.leavesUnread(in.spec) {
		return newSortedInput(in.unsortedClock).readAhead()
	}
	in.adoptDeclaredDisorder(in.time.Disorder, in.buffer.offset())
	return in, nil
}

// peek returns an estimate, which is enough to keep the task's sources close to each other in event time.
func (in *unsortedInput) peek() (plan.Turn, bool) {
	return plan.Turn{Time: in.time.Time, Rank: in.rank}, !in.buffer.isEmpty()
}

func (in *unsortedInput) head(limit int) []plan.Record { return in.buffer.first(limit) }

func (in *unsortedInput) stamp(r *plan.Record, eventTime int64) plan.Stamp {
	in.countEventTime(r, eventTime)
	stamp, after := in.read(r, eventTime, true)
	in.time = after
	return stamp
}

func (in *unsortedInput) watermark(horizon int64) plan.Watermark {
	return in.watermarkAt(in.leastUnread(), horizon)
}

// sortedInput sorts the records of an unsorted partition by turn.
//
// Unlike in a repartition topic, the records don't carry their turns: each turn depends on the records before it. So
// the checkpoint has the clock as it was before the oldest waiting record, and the next run computes the same turns.
type sortedInput struct {
	*unsortedClock
	*sortedQueue
	// afterOverdue is the time after the overdue record, if there is one. It takes effect when that record is consumed.
	afterOverdue watermark.Input
	// sample is the record that was the oldest waiting one in the checkpoint, or nil. It shows whether this program
	// really computes the same turns.
	sample *turnSample
}

var _ orderedInput = (*sortedInput)(nil)

// turnSample is a record's offset and the time of its turn.
type turnSample struct{ offset, time int64 }

func newSortedInput(clock *unsortedClock) *sortedInput {
	return &sortedInput{unsortedClock: clock, sortedQueue: openSortedQueue(clock.partition, nil)}
}

func (in *sortedInput) save() checkpoint.Input {
	saved := in.saveClock(in.timeAtPosition(), in.watermark(noHorizon))
	saved.Sorter = in.saveSorter()
	if oldest, ok := in.waiting.oldest(); ok {
		saved.Unsorted.OldestTime = oldest.time
	} else if in.isSample(in.position()) {
		saved.Unsorted.OldestTime = in.sample.time
	}
	return saved
}

func (in *sortedInput) isSample(offset int64) bool {
	return in.sample != nil && in.sample.offset == offset
}

// timeAtPosition returns the time before the oldest unprocessed record.
func (in *sortedInput) timeAtPosition() watermark.Input {
	if oldest, ok := in.waiting.oldest(); ok {
		return oldest.before
	}
	return in.time
}

func (in *sortedInput) readAhead() (input, error) {
	in.adoptDeclaredDisorder(in.timeAtPosition().Disorder, in.readUntil())
	in.resetIfEmpty()
	for in.shouldRead(in.leastUnread()) {
		r := &in.buffer.records[0]
		stamp, after := in.read(r, in.host.eventTime(in.index, r), !in.isRecovering())
		if in.isSample(r.Offset) && stamp.Time != in.sample.time {
			return nil, in.changedEventTimeError(stamp.Time)
		}
		in.host.markDirty()
		if err := in.sortNext(stamp, in.time); err != nil {
			return nil, err
		}
		if in.hasOverdue() {
			in.afterOverdue = after
		} else {
			in.time = after
		}
	}
	return in, nil
}

func (in *sortedInput) changedEventTimeError(time int64) error {
	return fmt.Errorf("the record at %s-%d@%d has the time %s, but had %s when the last commit left it waiting to be "+
		"sorted, so the task cannot tell which records it has processed: "+
		"run the program with its former EventTime and --until-end, and change it then",
		in.topic, in.number, in.sample.offset, plan.TimeText(time), plan.TimeText(in.sample.time))
}

func (in *sortedInput) mayPrecede(turn plan.Turn, isOwn bool) bool {
	if in.hasOverdue() {
		return false
	}
	least := in.leastUnread()
	if isOwn && turn.Partition != plan.HandedOver {
		least++ // an unread record with the same time has a greater offset, and so a later turn
	}
	return in.isRecovering() || in.mayPrecedeFrom(least, turn)
}

func (in *sortedInput) withheld() plan.Watermark {
	return plan.Watermark{Expects: in.expectsStragglers()}
}

func (in *sortedInput) turnOf(r *plan.Record, _ int64) plan.Turn {
	if in.isLoadedFirst(r) {
		return noTurn
	}
	return in.headStamp().Turn
}

func (in *sortedInput) stamp(r *plan.Record, eventTime int64) plan.Stamp {
	in.countEventTime(r, eventTime)
	return in.headStamp()
}

func (in *sortedInput) consume(n int) error {
	if in.hasOverdue() {
		in.time = in.afterOverdue
	}
	return in.sortedQueue.consume(n)
}

func (in *sortedInput) watermark(horizon int64) plan.Watermark {
	least := in.leastUnread()
	if in.isRecovering() {
		least = in.time.Promise // the saved floor doesn't cover the records that are being read again
	}
	w := in.watermarkAt(min(least, in.waiting.earliestTime()), horizon)
	w.Busy = w.Busy || in.hasReadAhead()
	return w
}

func (in *sortedInput) observe(p *plan.InputProgress) bool {
	if in.isRecovering() {
		return false
	}
	return in.unsortedClock.observe(p)
}
