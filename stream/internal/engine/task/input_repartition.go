package task

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// internalInput is an input that reads a repartition topic.
type internalInput interface {
	// writersWatermark returns the watermark that the input has taken over from the topic's writers.
	writersWatermark() plan.Watermark
	// slowestWriter returns the partition of the upstream task that holds that watermark back, or noWriter.
	slowestWriter() int32
}

const noWriter = -1

// writersClock tracks event time in one partition of a repartition topic. Each record carries the stamp that an
// upstream task gave it. The watermark is the minimum over these writers, and arrives in two ways: through offset
// snapshots, and through watermark records in the partition.
type writersClock struct {
	*partition
	// writers is the upstream watermark that is valid for all unread records.
	writers plan.Writers
	// pending is a newer watermark whose offset the input has not reached yet, or nil.
	pending *writersUpdate
}

var _ internalInput = (*writersClock)(nil)

// writersUpdate is a watermark from a snapshot. It holds only for the records from an offset on.
type writersUpdate struct {
	writers plan.Writers
	from    int64
}

func openRepartition(p *partition, saved *checkpoint.Input) input {
	writers := plan.Writers{Watermark: saved.Applied(), Firm: plan.NoTime, Greatest: plan.NoTime, Slowest: noWriter}
	clock := &writersClock{partition: p, writers: writers}
	// Use a sorter if the checkpoint has one, even if a deploy has removed the need for order. Only the sorter knows
	// which records are already processed.
	if p.spec.Ordered || saved.Sorter != nil {
		return &sortingRepartitionInput{writersClock: clock, sortedQueue: openSortedQueue(p, saved.Sorter)}
	}
	return &repartitionInput{clock}
}

func (c *writersClock) saveClock() checkpoint.Input {
	saved := c.partition.save()
	if c.spec.Timed {
		saved.Writers = &checkpoint.Writers{Applied: c.writersWatermark()}
	}
	return saved
}

// writersWatermark returns the upstream watermark. It is marked busy while it trails the fastest writer, because it
// can then advance without further records.
func (c *writersClock) writersWatermark() plan.Watermark {
	w := c.writers.Watermark
	w.Busy = w.Busy || w.Time < c.writers.Greatest
	return w
}

func (c *writersClock) slowestWriter() int32 { return c.writers.Slowest }

// followWriters applies the watermark from a snapshot once the input has read up to the snapshot's end offset, and at
// least up to notBefore. It reports whether the watermark has changed.
//
// A pending watermark is not replaced by a newer one that is also out of reach. Otherwise an input that is always a
// little behind would never apply any.
func (c *writersClock) followWriters(p *plan.InputProgress, notBefore int64) bool {
	if !c.spec.Timed {
		return false
	}
	before, firmBefore := c.writersWatermark(), c.firm()
	if c.pending != nil {
		c.tryApply(*c.pending)
	}
	if end, ok := c.endIn(p); ok {
		latest := writersUpdate{writers: p.Writers, from: max(end, notBefore)}
		applied := c.tryApply(latest)
		if !applied && c.pending == nil {
			c.pending = new(latest)
		}
	}
	return c.writersWatermark() != before || c.firm() != firmBefore
}

func (c *writersClock) tryApply(update writersUpdate) bool {
	if c.buffer.offset() < update.from {
		return false
	}
	// Never move the watermark back. Another process or an earlier run may already have advanced it past idle writers.
	update.writers.Time = max(update.writers.Time, c.writers.Time)
	update.writers.Firm = max(update.writers.Firm, c.writers.Firm)
	c.writers = update.writers
	c.pending = nil
	return true
}

// readWatermarkRecord reads the first buffered record if it is a watermark record, and reports whether it was.
func (c *writersClock) readWatermarkRecord() bool {
	time, ok := plan.WatermarkRecordOf(&c.buffer.records[0])
	if !ok {
		return false
	}
	if until, isGap := plan.GapOf(&c.buffer.records[0]); isGap {
		c.timeline.Gap = c.timeline.Gap.With(checkpoint.Gap{Kind: checkpoint.Midway, Until: until})
		c.host.noticeGap()
	}
	c.writers.Time = max(c.writers.Time, time)
	c.writers.Firm = max(c.writers.Firm, plan.FirmOf(&c.buffer.records[0]))
	c.buffer.skip(1)
	c.host.markDirty()
	return true
}

func (c *writersClock) postponeHead(time int64) bool { return c.awaitHorizon(time, c.writers.Time) }

// repartitionInput reads a repartition topic for operators that accept any order, such as counts.
type repartitionInput struct{ *writersClock }

func (in *repartitionInput) save() checkpoint.Input { return in.saveClock() }

func (in *repartitionInput) readAhead() (input, error) {
	for !in.buffer.isEmpty() {
		if !in.readWatermarkRecord() {
			break
		}
	}
	return in, nil
}

func (in *repartitionInput) peek() (plan.Turn, bool) { return in.peekStamp() }

func (in *repartitionInput) head(limit int) []plan.Record {
	records := in.buffer.first(limit)
	for i := range records {
		if _, ok := plan.WatermarkRecordOf(&records[i]); ok {
			return records[:i]
		}
	}
	return records
}

func (in *repartitionInput) stamp(r *plan.Record, _ int64) plan.Stamp { return plan.StampOf(r) }

func (in *repartitionInput) watermark(int64) plan.Watermark { return in.writersWatermark() }

func (in *repartitionInput) observe(p *plan.InputProgress) bool { return in.followWriters(p, 0) }

// sortingRepartitionInput reads a repartition topic for ordered operators. Several tasks write the partition, each at
// its own pace, so records wait in a sorter until the slowest writer has passed them.
type sortingRepartitionInput struct {
	*writersClock
	*sortedQueue
	// latestSorted is the greatest turn time among the records read so far.
	latestSorted int64
}

var _ orderedInput = (*sortingRepartitionInput)(nil)

func (in *sortingRepartitionInput) save() checkpoint.Input {
	saved := in.saveClock()
	saved.Sorter = in.saveSorter()
	return saved
}

func (in *sortingRepartitionInput) readAhead() (input, error) {
	in.resetIfEmpty()
	for in.shouldRead(in.writers.Time) && !in.isRetiring() {
		if in.readWatermarkRecord() {
			continue
		}
		in.host.markDirty()
		stamp := plan.StampOf(&in.buffer.records[0])
		in.latestSorted = max(in.latestSorted, stamp.Time)
		if err := in.sortNext(stamp, restartClock{}); err != nil {
			return nil, err
		}
	}
	if in.isRetiring() && in.waiting.isEmpty() {
		successor := &repartitionInput{in.writersClock}
		return successor.readAhead()
	}
	return in, nil
}

// isRetiring reports whether the input only finishes the records that a previous, ordered program left waiting.
func (in *sortingRepartitionInput) isRetiring() bool { return !in.spec.Ordered && !in.isRecovering() }

func (in *sortingRepartitionInput) mayPrecede(turn plan.Turn, _ bool) bool {
	if in.hasOverdue() {
		return false
	}
	return in.isRecovering() || in.mayPrecedeFrom(in.writers.Time, turn)
}

func (in *sortingRepartitionInput) withheld() plan.Watermark { return in.writers.Watermark }

func (in *sortingRepartitionInput) turnOf(*plan.Record, int64) plan.Turn { return in.headStamp().Turn }

func (in *sortingRepartitionInput) stamp(r *plan.Record, _ int64) plan.Stamp { return plan.StampOf(r) }

func (in *sortingRepartitionInput) watermark(int64) plan.Watermark {
	w := in.writersWatermark()
	if in.isRecovering() {
		w.Time = plan.NoTime // the saved watermark doesn't cover the records that are being read again
	} else {
		w.Time = min(w.Time, in.waiting.earliestTime())
	}
	return w
}

func (in *sortingRepartitionInput) observe(p *plan.InputProgress) bool {
	return in.followWriters(p, in.recoverUntil)
}
