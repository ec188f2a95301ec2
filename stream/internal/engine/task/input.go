package task

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/health/symptom"
)

// input offers the records of one partition to the merge, and tracks the partition's event time.
//
// The kinds of input differ in where turns come from, and in whether records have to be sorted:
//
//	turns come from                      offered in offset order    sorted by turn
//	the partition time                   topicInput                 (offset order is turn order)
//	the parent partition's time          inheritedInput             (offset order is turn order)
//	one time for a whole lineage         ancestorInput              (offset order is turn order)
//	a disorder bound, or another app     stampingInput              sortingInput
//	the upstream task's stamps           repartitionInput           sortingRepartitionInput
//	nowhere: redriven dead letters       redriveInput
//
// A kind that sorts embeds a [sortedQueue], whose methods take precedence over the defaults in [partition]. Kinds that
// read input topics also implement [externalInput], and kinds that read repartition topics implement [internalInput].
//
// An input is created from a checkpoint by [openInput], and save is the reverse. To rewind, the task opens a new input.
type input interface {
	// wantsChunk reports whether the owner should add records to the buffer.
	wantsChunk() bool
	// readAhead reads from the buffer until the head is known. It returns the input to use from now on, which is the
	// receiver unless the partition has turned out to need another kind.
	readAhead() (input, error)
	// peek returns the turn at which the head should run, or false if there is no head. To find that turn, it may decode
	// records and ask for the next chunk.
	peek() (plan.Turn, bool)
	// head returns the head, followed by any records that could run in one batch with it, up to limit in total.
	head(limit int) []plan.Record
	// appendUpcoming appends the keys of the head and of records that will soon follow it. It skips the records that
	// earlier calls have included.
	appendUpcoming(keys [][]byte) [][]byte
	// stamp is called for each record from head just before the operators see it. It advances the partition's time.
	stamp(r *plan.Record, eventTime int64) plan.Stamp
	// consume removes the first n records from head, after they have been processed.
	consume(n int) error
	// position returns the offset of the oldest unprocessed record.
	position() int64

	// watermark returns the watermark of the unprocessed records. An input topic stops advancing it at the horizon.
	watermark(horizon int64) plan.Watermark
	// firm implements [plan.Context.Firm].
	firm() int64
	// observe applies what the latest offset snapshot says about the source. It reports whether the watermark may
	// have changed.
	observe(p *plan.InputProgress) bool
	// postponeHead decides whether a draining app must leave the head unprocessed for now, and records in the next
	// checkpoint what other tasks need to know about that. time is from peek.
	postponeHead(time int64) bool

	// save returns the state to commit.
	save() checkpoint.Input
}

// orderedInput is an input that offers its records in turn order. Every ordered source has one.
type orderedInput interface {
	input

	// mayPrecede reports whether the partition could still deliver a record that must run before turn. turn belongs to
	// the earliest head among the ordered inputs, and isOwn is set if that head is this input's.
	mayPrecede(turn plan.Turn, isOwn bool) bool
	// examinedUntil returns the offset up to which the input has taken records into account when it picked its head.
	// It returns false while the input has older records to go through first.
	examinedUntil() (int64, bool)
	// withheld describes records that are expected but aren't in any topic yet, such as the results of open windows
	// upstream. The result's Time is unused.
	withheld() plan.Watermark

	// canBatch reports whether a task with no other source can process the records in batches, without checking each
	// one's order.
	canBatch() bool
	// turnInModel returns the turn that decides whether the head counts as out of order, or false before peek has
	// computed it. It is the turn that peek has returned for the head.
	turnInModel() (plan.Turn, bool)
	// turnOf returns the turn that stamp will give to a record, without advancing any time.
	turnOf(r *plan.Record, eventTime int64) plan.Turn
}

// openInput returns the input that continues from a checkpoint.
func openInput(p *partition, saved *checkpoint.Input) input {
	switch {
	case p.spec.Redrive:
		return &redriveInput{p}
	case p.spec.Internal:
		return openRepartition(p, saved)
	case p.inherits() && len(p.split.Later) > 0 && p.split.Kind != checkpoint.Overlapping:
		return openAncestor(p, saved)
	case p.inherits():
		return openInherited(p, saved)
	case saved.Unsorted != nil:
		return openUnsorted(p, saved)
	default:
		return openTopic(p, saved)
	}
}

// partition is the state that all kinds of input share. It outlives them, and each of them embeds it.
type partition struct {
	spec *plan.Source
	// index is the source's index in the sub-topology.
	index  int
	topic  string
	number int32
	// rank breaks ties between the turns of different sources, see [plan.Source.Rank].
	rank   int32
	buffer fetchBuffer

	// split is set after a rescale, and shift after a move to another cluster. See [checkpoint.Input].
	split checkpoint.Split
	shift int64
	// postponed is the time from which a drain has left the records unprocessed, or 0.
	postponed int64
	// cut is how far a rebuild must read this partition, and step is its progress toward that position. Both are zero
	// outside a rebuild.
	cut  partitionCut
	step checkpoint.Step
	// failed counts the records that have been dropped after errors.
	failed checkpoint.Failures
	// timeline is the next checkpoint's. announcedGap is the time up to which downstream tasks know of its gap.
	timeline     checkpoint.Timeline
	announcedGap int64
	// times has statistics for diagnosis. No result depends on them.
	times symptom.Times

	host  *Task
	drain *drain
}

// wantsChunk, consume, position and save are the defaults for an input that doesn't sort.

func (p *partition) wantsChunk() bool { return p.buffer.wantsChunk() }

func (p *partition) consume(n int) error {
	p.buffer.skip(n)
	return nil
}

func (p *partition) position() int64 { return p.buffer.offset() }

func (p *partition) save() checkpoint.Input {
	return checkpoint.Input{Split: p.split, Shift: p.shift, Postponed: p.postponed, Step: p.step, Failures: p.failed}
}

// mayPrecedeFrom reports whether a record from this partition can come before a turn, given the least time that the
// record can have.
func (p *partition) mayPrecedeFrom(least int64, turn plan.Turn) bool {
	if least != turn.Time {
		return least < turn.Time
	}
	isBackfilledRow := turn.Rank <= 0 // such rows have no rank, and can arrive through any source
	return isBackfilledRow || p.rank <= turn.Rank
}

// offsetIn returns this partition's element from a list of a topic's offsets. It returns false if the offset is
// unknown, for example because the partition is newer than the snapshot.
func (p *partition) offsetIn(offsets []int64) (int64, bool) {
	if int(p.number) >= len(offsets) {
		return 0, false
	}
	return offsets[p.number], true
}

// endIn returns the partition's end offset at the last snapshot, or false if that is unknown.
func (p *partition) endIn(progress *plan.InputProgress) (int64, bool) {
	end, ok := p.offsetIn(progress.Ends)
	return end, ok && end >= 0
}

// isIdleIn reports whether the partition was idle at the last snapshot.
func (p *partition) isIdleIn(progress *plan.InputProgress) bool {
	return int(p.number) < len(progress.Idle) && progress.Idle[p.number]
}

// peekStamp implements peek for records that carry their turn in a header.
func (p *partition) peekStamp() (plan.Turn, bool) {
	if p.buffer.isEmpty() {
		return plan.Turn{}, false
	}
	return plan.StampOf(&p.buffer.records[0]).Turn, true
}
