package sinks

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology/sink"
)

// This file retries the records that a target has deferred because they conflict with other rows; see sink.Batch.Defer.
//
// Suppose that offset 10 inserts a user whose email address is taken, and offset 50 deletes the previous owner. The target
// defers 10, stores the other records, and moves its position to 100. The writer then writes 10 again, in a batch from
// 100 to 100. Three rules make that safe:
//
//   - The consumer group's offset stays at 10 until that record is stored or replaced. So the topic keeps the record, and
//     everything that waits for the sink keeps waiting, such as a drain or a rescale.
//   - Before the target commits, the checkpoint's ConflictsEnd covers the deferred record. After a crash, the next
//     writer can't tell which records in that range were deferred, so it writes all of them again.
//   - A record is written again only if no later record up to the position has the same row. The position fences that
//     write like any other, so an older value never replaces a newer one.

const (
	// maxConflictBytes limits the deferred records that one writer keeps in memory. recordOverhead is the size of an empty one.
	maxConflictBytes = 8 << 20
	recordOverhead   = 200
	// conflictPatience is how long a running writer retries a conflict before it lets the error policy drop the record.
	conflictPatience = 10 * time.Minute
	// noOffset is greater than every offset.
	noOffset = math.MaxInt64
)

// conflicts lists the rows that wait for a retry. If they don't all fit in memory, they take turns.
type conflicts struct {
	// rows has the latest record of each listed row.
	rows  map[string]plan.Record
	bytes int
	// The waiting rows that aren't listed have their records at or after one of these offsets. Those from unread on
	// are listed next, and those from evicted on have had their turn.
	unread, evicted int64
	// cause is the latest conflict that a retry has met. attempts counts the retries since the oldest row began to wait.
	cause    error
	attempts int
	retryAt  time.Time
	// The records before overdue have waited for conflictPatience. Those before marked have waited since markedAt.
	overdue, marked int64
	markedAt        time.Time
}

// span is a range of offsets. It doesn't include to.
type span struct{ from, to int64 }

// replace makes r the row's latest record.
func (c *conflicts) replace(row string, r plan.Record, waits bool) {
	size := func(r plan.Record) int { return recordOverhead + len(row) + len(r.Key) + len(r.Value) }
	previous, wasListed := c.rows[row]
	if wasListed {
		c.bytes -= size(previous)
		delete(c.rows, row)
	}
	hasRoom := wasListed || c.bytes < maxConflictBytes
	if waits && hasRoom {
		c.rows[row] = plan.CloneRecord(r)
		c.bytes += size(r)
	} else if waits {
		c.unread = min(c.unread, r.Offset)
	}
}

// listed returns the smallest span that has all listed records.
func (c *conflicts) listed() span {
	s := span{from: noOffset}
	for _, r := range c.rows {
		s = span{min(s.from, r.Offset), max(s.to, r.Offset+1)}
	}
	return s
}

// nextTurn makes room for the rows that aren't listed, and returns the offset from which to read them, or noOffset.
func (c *conflicts) nextTurn() (from int64) {
	from = c.unread
	c.unread = noOffset
	if from == noOffset {
		from = c.evicted
		c.evicted = noOffset
	}
	if from != noOffset && c.bytes > maxConflictBytes/2 {
		c.evicted = min(c.evicted, c.listed().from)
		c.bytes = 0
		clear(c.rows)
	}
	return from
}

// resumeConflicts forgets the listed rows, which a failure may have left outdated, and continues from the checkpoint.
func (w *writer) resumeConflicts() {
	oldest := int64(noOffset)
	if w.metadata.ConflictsEnd > 0 {
		oldest = w.committed
	}
	if m := &w.metadata; m.RetriedTo > 0 && w.position.Load() <= m.RetriedTo { // a failover may have lost the last retry
		oldest = min(oldest, m.RetriedFrom)
		m.ConflictsEnd = max(m.ConflictsEnd, m.RetriedTo)
	}
	w.oldestConflict.Store(oldest)
	w.conflict.Store(nil)
	w.conflicts = conflicts{rows: map[string]plan.Record{}, unread: oldest, evicted: noOffset}
}

// forgetRetries commits that no writer will repeat the retries of the records before an offset, so that those can be deleted.
func (w *writer) forgetRetries(ctx context.Context, before int64) error {
	m := &w.metadata
	if before < m.RetriedTo {
		m.RetriedFrom = max(m.RetriedFrom, before)
	} else {
		m.RetriedFrom = 0
		m.RetriedTo = 0
	}
	return w.commit(ctx)
}

// allowDeferral prepares for the target to leave a record out of the batch that ends at to.
func (w *writer) allowDeferral(ctx context.Context, offset, to int64, cause error) error {
	if w.Target.Skip && offset < w.conflicts.overdue {
		return fmt.Errorf("%w: it has conflicted for %v: %w", sink.ErrRejected, conflictPatience, cause)
	}
	w.oldestConflict.Store(min(w.oldestConflict.Load(), offset))
	if offset < w.metadata.ConflictsEnd {
		return nil
	}
	w.metadata.ConflictsEnd = to
	return w.commit(ctx)
}

// noteLatest notes that r is its row's latest record so far. If the row has to wait, cause may say why.
func (w *writer) noteLatest(r *plan.Record, waits bool, cause error) error {
	if !waits && len(w.conflicts.rows) == 0 {
		return nil
	}
	row, err := w.Target.RowKey(r)
	if isRejection(err) { // the record has no row
		return nil
	} else if err != nil {
		return err
	}
	w.conflicts.replace(row, *r, waits)
	if cause != nil {
		w.conflicts.cause = fmt.Errorf("row %.200s at offset %d: %w", row, r.Offset, cause)
	}
	return nil
}

// listConflicts reads as many of the unlisted rows as fit in memory.
func (w *writer) listConflicts(ctx context.Context) error {
	from := w.conflicts.nextTurn()
	if from == noOffset {
		return nil
	}
	start, err := w.cfg.Client.ListOffset(ctx, w.partition, client.EarliestOffset)
	if err == nil && from < start {
		lost := &report.LostRecordsError{Topic: w.partition.Topic, Partition: w.partition.Partition, From: from, To: start}
		err = w.accept(lost, "records that conflicted with other rows were deleted before the target stored them", "to continue without them")
	}
	if err != nil {
		return err
	}
	return w.cfg.Client.ReadRange(ctx, w.partition, max(from, start), w.position.Load(), true, func(r *plan.Record) error {
		return w.noteLatest(r, r.Offset < w.metadata.ConflictsEnd, nil)
	})
}

// retryConflicts writes the listed rows again if that is due, and commits which records still wait.
func (w *writer) retryConflicts(ctx context.Context) error {
	c := &w.conflicts
	began := time.Now()
	position := w.position.Load()
	// Suppose that the position is 100, and that a previous owner has committed a ConflictsEnd of 200 for its batch from 100 to 200.
	// A retry doesn't move the position, so it wouldn't fence that batch. It would clear ConflictsEnd, and the batch could still be
	// stored without its deferred records. Once the position has reached ConflictsEnd, every such batch is either stored or fenced.
	if w.metadata.ConflictsEnd == 0 || position < w.metadata.ConflictsEnd || began.Before(c.retryAt) {
		return nil
	}
	if now := w.cfg.Now(); now.Sub(c.markedAt) >= conflictPatience {
		c.overdue = c.marked
		c.marked = position
		c.markedAt = now
	}
	if err := w.listConflicts(ctx); err != nil {
		return fmt.Errorf("read the records that conflict with other rows: %v", err) // not %w: handleLoss would move the position
	}
	records := slices.SortedFunc(maps.Values(c.rows), func(a, b plan.Record) int { return cmp.Compare(a.Offset, b.Offset) })
	if c.attempts%2 == 1 { // if each row waits for the next one, only this order resolves them all at once
		slices.Reverse(records)
	}
	c.cause = nil // its row may be resolved by now
	if w.metadata.RetriedTo == 0 {
		w.metadata.RetriedFrom = w.oldestConflict.Load()
	}
	w.metadata.RetriedTo = position
	if err := w.write(ctx, records, position); err != nil {
		return err
	}

	waiting := c.listed()
	if unlisted := min(c.unread, c.evicted); unlisted != noOffset {
		waiting = span{min(waiting.from, unlisted), w.metadata.ConflictsEnd}
	}
	w.metadata.ConflictsEnd = waiting.to
	c.attempts++
	if w.oldestConflict.Swap(waiting.from) != waiting.from {
		c.attempts = 0
	}
	w.scheduleRetry(time.Since(began))
	return w.commit(ctx)
}

// scheduleRetry sets the time of the next retry, and reports a failure if the last one didn't resolve the oldest conflict.
// Retries get at most a quarter of the writer's time.
func (w *writer) scheduleRetry(took time.Duration) {
	c := &w.conflicts
	c.retryAt = time.Now().Add(max(3*took, failureBackoff.After(c.attempts)))
	if c.attempts == 0 {
		w.conflict.Store(nil)
	}
	if c.attempts == 0 || c.cause == nil { // without a cause, only rows that weren't listed still wait
		return
	}
	err := fmt.Errorf("at least %d rows wait because they conflict with other rows, such as %w: correct or delete one of the "+
		"rows involved, in the input or in the target, or drop the constraint", len(c.rows), c.cause)
	w.conflict.Store(w.reportFailure(err, c.attempts, c.retryAt))
}
