package task

import (
	"fmt"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// openUnsorted returns the input for a partition that had an [unsortedClock] at its last commit.
func openUnsorted(p *partition, saved *checkpoint.Input) input {
	clock := openUnsortedClock(p, saved)
	if saved.Sorter == nil {
		return inputWithClock(clock)
	}
	// The checkpoint has a sorter, and only the sorter knows which records are already processed. So restore it, even
	// if a deploy has since removed the operators that needed ordered input. The input then keeps sorting for the rest
	// of this run. That is harmless: the merge only waits for earlier records if the input's spec.Ordered is set.
	in := &sortingInput{unsortedClock: clock, sortedQueue: openSortedQueue(p, saved.Sorter)}
	in.lastPromise = saved.Unsorted.LastPromise
	in.released.Turn.Rank = p.rank // match the reread records, whose rank a deploy may have changed
	in.believedUntil = max(saved.Unsorted.Oldest(), in.lastPromise.Time+clock.time.Disorder)
	if saved.Unsorted.IsFenced() {
		in.fencedUntil = saved.Sorter.ReadUntil
	}
	if time := saved.Unsorted.Oldest(); time != plan.NoTime {
		in.sample = &turnSample{offset: p.buffer.offset(), time: time}
	}
	return in
}

// switchToUnsorted returns the input that continues where a topicInput has stopped.
func switchToUnsorted(from *topicInput) input {
	disorder := from.spec.DisorderMS
	return inputWithClock(&unsortedClock{
		externalPartition: from.externalPartition,
		time:              watermark.Input{PartitionTime: from.time, Promise: from.time.Time, Firm: plan.NoTime, Disorder: disorder},
		apps:              from.latestApps(),
		floor:             from.followed,
		disorderMS:        disorder,
	})
}

func inputWithClock(clock *unsortedClock) input {
	if clock.spec.Ordered {
		return newSortingInput(clock)
	}
	return &stampingInput{clock}
}

// stampingInput stamps the records of an unsorted partition and passes them on as they are, because no operator in
// this task needs them in order. A downstream task may still sort them by their stamps.
type stampingInput struct{ *unsortedClock }

func (in *stampingInput) save() checkpoint.Input {
	return in.saveClock(in.time, in.watermark(noHorizon))
}

func (in *stampingInput) readAhead() (input, error) {
	// Switch to sorting if the task must stop at a certain event time, as in a drain or a rebuild. The records before
	// that time are interleaved with later ones, so no offset separates them.
	drainsToHorizon := in.drain.active && !in.drain.leavesUnread(in.spec)
	if drainsToHorizon || in.cut.isSorted() {
		return newSortingInput(in.unsortedClock).readAhead()
	}
	in.adoptDeclaredDisorder(in.time.Disorder, in.buffer.offset())
	return in, nil
}

// peek returns an estimate, which is enough to keep the task's sources close to each other in event time.
func (in *stampingInput) peek() (plan.Turn, bool) {
	return plan.Turn{Time: in.time.Time, Rank: in.rank}, !in.buffer.isEmpty()
}

func (in *stampingInput) head(limit int) []plan.Record { return in.buffer.first(limit) }

func (in *stampingInput) stamp(r *plan.Record, eventTime int64) plan.Stamp {
	in.countEventTime(r, eventTime)
	stamp, after := in.read(r, eventTime, true)
	in.time = after
	return in.forOperators(stamp, r)
}

func (in *stampingInput) watermark(horizon int64) plan.Watermark {
	return in.watermarkAt(in.leastUnread(), horizon)
}

// sortingInput sorts the records of an unsorted partition by turn.
//
// Unlike in a repartition topic, the records don't carry their turns: each turn depends on the records before it. So
// the checkpoint has the clock as it was before the oldest waiting record, and the next run computes the same turns.
type sortingInput struct {
	*unsortedClock
	*sortedQueue
	// afterOverdue is the time after the overdue record, if there is one. It takes effect when that record is consumed.
	afterOverdue watermark.Input
	// sample is the record that was the oldest waiting one in the checkpoint, or nil. It shows whether this program
	// really computes the same turns.
	sample *turnSample
	// lastPromise is the minimum turn time that applied to the last record read, and the offset from which it applied. It
	// is saved in checkpoints; see keepPromise.
	lastPromise checkpoint.PromiseFrom
	// fencedUntil is the offset after the last record that Leat 0.3 would sort differently, see unsorted_fence.go.
	fencedUntil int64
}

var _ orderedInput = (*sortingInput)(nil)

// turnSample is a record's offset and the time of its turn.
type turnSample struct{ offset, time int64 }

func newSortingInput(clock *unsortedClock) *sortingInput {
	return &sortingInput{
		unsortedClock: clock,
		sortedQueue:   openSortedQueue(clock.partition, nil),
		lastPromise:   checkpoint.PromiseFrom{Time: plan.NoTime},
	}
}

func (in *sortingInput) save() checkpoint.Input {
	saved := in.saveClock(in.timeAtPosition(), in.watermark(noHorizon))
	saved.Sorter = in.saveSorter()
	if saved.Sorter != nil {
		saved.Unsorted.LastPromise = in.lastPromise
		saved.Seen = in.greatestSeen() // see unsortedClock.believes
	}
	if oldest, ok := in.waiting.oldest(); ok {
		saved.Unsorted.OldestTime = oldest.clock.time
	} else if in.isSample(in.position()) {
		saved.Unsorted.OldestTime = in.sample.time
	}
	if saved.Sorter != nil && in.position() < in.fencedUntil {
		saved.Unsorted.Fence()
	}
	return saved
}

func (in *sortingInput) isSample(offset int64) bool {
	return in.sample != nil && in.sample.offset == offset
}

// timeAtPosition returns the time before the oldest unprocessed record.
func (in *sortingInput) timeAtPosition() watermark.Input {
	if oldest, ok := in.waiting.oldest(); ok {
		return oldest.clock.before
	}
	return in.time
}

func (in *sortingInput) readAhead() (input, error) {
	in.adoptDeclaredDisorder(in.timeAtPosition().Disorder, in.readUntil())
	in.resetIfEmpty()
	for in.shouldRead(in.leastUnread()) {
		r := &in.buffer.records[0]
		eventTime, ok := in.host.eventTime(in.index, r)
		if !ok {
			in.stopAtNext()
			break
		}
		in.keepPromise(r.Offset)
		stamp, after := in.read(r, eventTime, !in.isRecovering())
		if in.isSample(r.Offset) && stamp.Time != in.sample.time {
			return nil, in.changedEventTimeError(stamp.Time)
		}
		if in.wasSortedDifferently(eventTime, stamp.Time, after) {
			in.fencedUntil = max(in.fencedUntil, r.Offset+1)
		}
		in.host.markDirty()
		if err := in.sortNext(stamp, restartClock{time: stamp.Time, before: in.time}); err != nil {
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

// keepPromise makes a record get the same turn after a crash as before. It is called before each record is read.
//
// A promise is the lowest turn that later records can get. With a Disorder of 3, a record at time 20 raises the promise
// to 17, so a following record at time 15 gets turn 17. If compaction then removes the first record, a recovery would
// give the second one turn 15, and could mistake it for processed. So keepPromise notes the offset at which the promise
// last rose, and restores the promise when a recovery reaches that offset.
//
// Earlier promises don't need to be noted. The input releases all records below a promise before it reads any further.
func (in *sortingInput) keepPromise(offset int64) {
	if in.time.Promise > in.lastPromise.Time {
		in.lastPromise = checkpoint.PromiseFrom{Offset: offset, Time: in.time.Promise}
	} else if offset >= in.lastPromise.Offset {
		in.time.Promise = in.lastPromise.Time
	}
}

func (in *sortingInput) changedEventTimeError(time int64) error {
	return fmt.Errorf("the record at %s-%d@%d has the time %s, but had %s when the last commit left it waiting to be "+
		"sorted, so the task cannot tell which records it has processed: "+
		"pause the producers, and run the program with its previous EventTime and --until-end before you change EventTime",
		in.topic, in.number, in.sample.offset, plan.TimeText(time), plan.TimeText(in.sample.time))
}

func (in *sortingInput) mayPrecede(turn plan.Turn, isOwn bool) bool {
	if in.hasOverdue() {
		return false
	}
	least := in.leastUnread()
	if isOwn && turn.Partition != plan.HandedOver {
		// An unread record with the same time has a greater offset, and so a later turn. That isn't true of handed-over
		// records, whose ties are broken by the order in the writing app.
		least++
	}
	return in.isRecovering() || in.mayPrecedeFrom(least, turn)
}

// holdsOnlyAfter reports whether all sorted records wait for their own time to come, and that is after the given time.
// A record whose turn is at the promise doesn't: it has fallen behind, and can have any earlier time.
func (in *sortingInput) holdsOnlyAfter(time int64) bool {
	return !in.isRecovering() && in.waiting.earliestTime() > max(time, in.time.Promise)
}

func (in *sortingInput) withheld() plan.Watermark {
	return plan.Watermark{Expects: in.expectsStragglers()}
}

func (in *sortingInput) turnOf(r *plan.Record, _ int64) plan.Turn {
	if in.isLoadedFirst(r) {
		return noTurn
	}
	return in.forOperators(in.headStamp(), r).Turn
}

func (in *sortingInput) stamp(r *plan.Record, eventTime int64) plan.Stamp {
	in.countEventTime(r, eventTime)
	return in.forOperators(in.headStamp(), r)
}

func (in *sortingInput) consume(n int) error {
	if in.hasOverdue() {
		in.time = in.afterOverdue
	}
	return in.sortedQueue.consume(n)
}

func (in *sortingInput) watermark(horizon int64) plan.Watermark {
	least := in.leastUnread()
	if in.isRecovering() {
		least = in.time.Promise // the saved floor doesn't cover the records that are being read again
	}
	w := in.watermarkAt(min(least, in.waiting.earliestTime()), horizon)
	w.Busy = w.Busy || in.hasReadAhead()
	return w
}

func (in *sortingInput) observe(p *plan.InputProgress) bool {
	if in.isRecovering() {
		return false
	}
	return in.unsortedClock.observe(p)
}
