package sinks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/security/redact"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/topology/sink"
)

// maxBatch is the maximum number of records in one write to a target.
const maxBatch = 10_000

// batchSize adapts the batch size to what a target can handle. A batch that exceeds a database's timeout would fail
// on every retry. Errors don't reliably identify that case, so every failure shrinks the batches.
type batchSize struct {
	limit     int
	successes int // successful batches near the limit since it last changed
}

func (b *batchSize) failed(records int) {
	if records > 1 {
		*b = batchSize{limit: max(1, records/4)}
	}
}

// stored records a successful write. The limit grows back slowly, because each overshoot costs a timeout.
func (b *batchSize) stored(records int) {
	const successesToGrow = 16
	if records > b.limit/2 {
		b.successes++
	}
	if b.successes == successesToGrow {
		*b = batchSize{limit: min(2*b.limit, maxBatch)}
	}
}

// share accounts for the memory of one writer's decoded records.
//
// A few compressed kilobytes can expand to many megabytes, and a sink has one writer per partition. To bound the
// total, a writer needs one of a few permits to decode, and keeps the permit while memory is short. Each sink has its
// own permits, so a slow target doesn't delay other sinks.
type share struct {
	fetcher   *client.Fetcher
	permits   *semaphore.Weighted
	hasPermit bool
	bytes     int
}

func (s *share) awaitPermit(ctx context.Context) (err error) {
	if !s.hasPermit {
		err = s.permits.Acquire(ctx, 1)
		s.hasPermit = err == nil
	}
	return err
}

// hold sets the memory in use, and releases the permit if the process can afford that memory.
func (s *share) hold(bytes int) {
	s.fetcher.Hold(bytes - s.bytes)
	s.bytes = bytes
	if bytes <= s.fetcher.Share() || !s.fetcher.Crowded() {
		s.releasePermit()
	}
}

func (s *share) releasePermit() {
	if s.hasPermit {
		s.hasPermit = false
		s.permits.Release(1)
	}
}

// writeFetched writes fetched records to the target. It combines several fetches, so a slow target receives larger
// batches.
func (w *writer) writeFetched(ctx context.Context, fetched []*client.Fetched) error {
	memory := share{fetcher: w.cfg.Fetcher, permits: w.permits}
	defer memory.hold(0)
	var batch client.Records
	defer batch.Reset()
	limit := max(256<<10, w.cfg.Fetcher.Share())
	for i, f := range fetched {
		defer f.Release()
		for more := true; more; more = !f.Done() {
			err := cmp.Or(f.Err, memory.awaitPermit(ctx))
			if err == nil {
				err = f.Decode(&batch, limit)
			}
			if err == nil && batch.Bytes < limit && i < len(fetched)-1 {
				continue
			}
			memory.hold(batch.Bytes)
			if err := cmp.Or(w.writeDecoded(ctx, &batch, f.HighWatermark, &memory), err); err != nil {
				return err
			}
			batch.Reset()
		}
		if w.position.Load() >= f.HighWatermark {
			w.recovered()
		}
	}
	return nil
}

// writeDecoded writes a batch of decoded records. end is the partition's end offset at the time of the fetch. Passing
// end to [writer.announce] lets one commit cover a whole backlog, instead of one commit per batch.
func (w *writer) writeDecoded(ctx context.Context, batch *client.Records, end int64, memory *share) error {
	if batch.Next <= w.position.Load() {
		return nil
	}
	if err := w.announce(ctx, max(end, batch.Next)); err != nil {
		return err
	}
	records, err := w.dropWritten(ctx, batch.Records)
	if err != nil {
		return err
	}
	if w.server != nil {
		return w.writeInOrder(ctx, records, batch.Next, memory)
	}
	return w.write(ctx, records, batch.Next)
}

// write writes records and advances the target's position to the given offset. If a batch is too large or contains a
// rejected record, write splits it in half. A retry passes records from before the position, which then stays where it is.
func (w *writer) write(ctx context.Context, records []plan.Record, to int64) error {
	if len(records) == 0 && to <= w.position.Load() {
		return nil
	}
	if len(records) == 1 {
		return w.writeOne(ctx, records[0], to)
	}
	if len(records) <= w.size.limit || to <= w.repeat.until {
		if err := w.store(ctx, records, to); len(records) == 0 || !isRejection(err) {
			return err
		}
	}
	half := len(records) / 2
	if err := w.write(ctx, records[:half], max(records[half].Offset, w.position.Load())); err != nil {
		return err
	}
	return w.write(ctx, records[half:], to)
}

// isRejection reports whether a target's error was caused by a bad record.
func isRejection(err error) bool {
	return errors.Is(err, sink.ErrRejected) && !errors.Is(err, plan.ErrTemporary)
}

// writeOne writes a record, and applies the error policy if the target rejects it.
func (w *writer) writeOne(ctx context.Context, r plan.Record, to int64) error {
	for attempt := 1; ctx.Err() == nil; attempt++ {
		err := w.store(ctx, []plan.Record{r}, to)
		if !isRejection(err) {
			return err
		}
		err = fmt.Errorf("offset %d: %w", r.Offset, err)
		switch {
		case attempt < w.Target.Attempts:
			w.backOff(ctx, err, pause.Backoff{First: w.Target.Backoff, Longest: time.Minute})
		case w.Target.PauseAfter > 0 && w.streak.Length >= w.Target.PauseAfter:
			return plan.PausedError(w.streak.Length, err)
		case w.Target.Skip:
			if long := w.streak.Extend(err); long != nil {
				w.cfg.Monitor.Warn(w.Operator, long)
			}
			w.reportStreak()
			return w.drop(ctx, r, to, err)
		default:
			return fmt.Errorf("%w: change the target or the program, or give the sink topology.OnError with DeadLetter or Skip", err)
		}
	}
	return ctx.Err()
}

// drop skips a rejected record. It writes the dead letter before advancing the position, so a failure can duplicate
// the letter but never lose it.
func (w *writer) drop(ctx context.Context, r plan.Record, to int64, cause error) error {
	reason := plan.DropError
	if w.letters != nil {
		reason = plan.DropDeadLetter
		if err := w.letters.Write(ctx, w.letter(r, cause)); err != nil {
			return fmt.Errorf("write a dead letter to topic %q: %w", w.Target.DeadLetter, err)
		}
	}
	w.cfg.Monitor.Dropped(w.Operator, reason, cause)
	if err := w.noteLatest(&r, false, nil); err != nil {
		return err
	}
	return w.store(ctx, nil, to)
}

// letter builds a record's dead letter. A redrive will pass it to the sink's operator, which appends it to the sink's
// topic again.
func (w *writer) letter(r plan.Record, cause error) plan.Record {
	r = plan.CloneRecord(r) // the dead-letter writer may retain the data after an error
	own, redrives := plan.CutRedrives(r.Headers)
	r.Headers = own
	add := func(key string, value any) {
		r.Headers = append(r.Headers, plan.Header{Key: key, Value: fmt.Append(nil, value)})
	}
	add(plan.HeaderOperator, w.Operator)
	add(plan.HeaderError, fmt.Sprintf("%.1000s", cause))
	add(plan.HeaderTopic, w.partition.Topic)
	add(plan.HeaderPartition, w.partition.Partition)
	add(plan.HeaderOffset, r.Offset)
	add(plan.HeaderID, fmt.Sprintf("%s.%d.%d", w.id.TopicID, w.id.Number, r.Offset))
	add(plan.HeaderRedrives, redrives)
	add(plan.HeaderInput, w.Operator)
	add(plan.HeaderKeyFormat, w.KeyFormat)
	add(plan.HeaderValueFormat, w.ValueFormat)
	add(plan.HeaderVia, w.via())
	if w.Overwrites {
		add(plan.HeaderOverwrites, "sink "+w.Operator)
	}
	add(plan.HeaderTimestamp, r.Timestamp)
	add(plan.HeaderApp, w.cfg.App)
	r.Timestamp = w.cfg.Now().UnixMilli() // so that retention runs from the failure, not from the record's time
	return r
}

// via returns the plan.HeaderVia value, which routes a redriven letter to a task. A sink operator is stateless, so
// any task in its sub-topology will do. All of a partition's letters go to the same task, which keeps each key's
// letters in order.
func (w *writer) via() string {
	source := w.cfg.Plan.SubTopologies[w.sub].Sources[0].FullName(w.cfg.App)
	return plan.Via(source, w.partition.Partition%max(1, w.cfg.Topics.Layout().Partitions[source]))
}

// store passes one batch to the target.
func (w *writer) store(ctx context.Context, records []plan.Record, to int64) error {
	if err := w.announce(ctx, to); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	from := w.position.Load()
	batch := plan.SinkBatch{Partition: w.id, From: w.inTarget(from), To: w.inTarget(to), Repeated: to <= w.repeat.until, Records: records}
	deferred := map[int64]error{}
	if w.server == nil && !w.inGroup {
		batch.Defer = func(offset int64, cause error) error {
			deferred[offset] = redact.Error(cause)
			return w.allowDeferral(ctx, offset, to, deferred[offset])
		}
	}
	if err := w.writeTraced(w.log.WithContext(ctx), batch); err != nil {
		// Shrink future batches if their size may have caused the failure. For an ordered target, only a timeout counts. Such
		// a target always receives the same batch again, so it must split large batches itself.
		mayBeTooLarge := w.server == nil || ctx.Err() != nil
		if mayBeTooLarge && !isRejection(err) && !errors.Is(err, sink.ErrFenced) {
			w.size.failed(len(records))
		}
		return err
	}
	w.size.stored(len(records))
	for i := range records {
		cause, waits := deferred[records[i].Offset]
		if err := w.noteLatest(&records[i], waits, cause); err != nil {
			return err
		}
	}
	if len(records) > len(deferred) {
		w.endStreak()
	}
	if len(records) > 0 && to > from {
		w.metadata.Last = checkpoint.WitnessOf(&records[len(records)-1])
	}
	w.position.Store(to)
	w.cfg.Damages.Passed(w)
	w.cfg.Monitor.Metrics.SinkRecords.WithLabelValues(w.Operator).Add(float64(len(records) - len(deferred)))
	w.recovered()
	if w.inGroup {
		return w.commit(ctx)
	}
	return nil
}

// inTarget converts an offset to the target's position; see [checkpoint.Sink.Begin].
func (w *writer) inTarget(offset int64) int64 {
	if offset == w.metadata.Begin {
		return 0
	}
	return offset
}

func (w *writer) reportStreak() {
	w.cfg.Monitor.SetStreaks(fmt.Sprint(w.partition), w.streak)
}

func (w *writer) endStreak() {
	if w.streak.Length > 0 {
		w.streak.Length = 0
		w.reportStreak()
	}
}

func (w *writer) recovered() {
	if w.failure.Swap(nil) != nil {
		w.log.Info().Msg("a sink has recovered")
	}
}
