package sinks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/topology/sink"
)

// maxBatch is the largest number of records in one call of a target.
const maxBatch = 10_000

// batchSize finds the size of batches that a target can take. A batch can fail because it needs longer than a timeout of the
// database allows, and would then fail for ever. Errors do not reliably show that, so every failure makes the batches smaller.
type batchSize struct {
	limit     int
	successes int // of batches near the limit, since it has changed
}

func (b *batchSize) failed(records int) {
	if records > 1 {
		*b = batchSize{limit: max(1, records/4)}
	}
}

// stored lets the limit grow again. It does so slowly, because finding the limit costs a timeout.
func (b *batchSize) stored(records int) {
	const successesToGrow = 16
	if records > b.limit/2 {
		b.successes++
	}
	if b.successes == successesToGrow {
		*b = batchSize{limit: min(2*b.limit, maxBatch)}
	}
}

// share is the memory of the decoded records of a writer. A few compressed kilobytes can have many megabytes of records, and a
// sink has a writer for each partition. So a writer needs one of a few permits to decode, and keeps it while memory is short.
// Each sink has its own permits, so that a slow target does not delay another.
type share struct {
	fetcher   *client.Fetcher
	permits   chan struct{}
	hasPermit bool
	bytes     int
}

func (s *share) awaitPermit(ctx context.Context) error {
	if !s.hasPermit {
		select {
		case s.permits <- struct{}{}:
			s.hasPermit = true
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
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
		<-s.permits
	}
}

// writeFetched writes the records of fetches. It combines them, so that a slow target gets larger batches.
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

// writeDecoded writes decoded records. end is that of the partition when they were fetched, so a backlog is announced only once.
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

// write advances the position to an offset. It halves batches that are too large or contain a rejected record.
func (w *writer) write(ctx context.Context, records []plan.Record, to int64) error {
	if to <= w.position.Load() {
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
	if err := w.write(ctx, records[:half], records[half].Offset); err != nil {
		return err
	}
	return w.write(ctx, records[half:], to)
}

// isRejection reports whether an error of a target is the fault of a record.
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
			w.backOff(ctx, err, w.Target.Backoff, time.Minute)
		case w.Target.PauseAfter > 0 && w.streak.Length >= w.Target.PauseAfter:
			return plan.PausedError(w.streak.Length, err)
		case w.Target.Skip:
			if long := w.streak.Extend(err); long != nil {
				w.cfg.Monitor.Warn(w.Operator, long)
			}
			w.reportStreak()
			return w.drop(ctx, r, to, err)
		default:
			return fmt.Errorf("%w: change the target, or give the sink topology.OnError with DeadLetter or Skip", err)
		}
	}
	return ctx.Err()
}

// drop continues without a record. The dead letter comes first, so a failure can repeat it, but cannot lose it.
func (w *writer) drop(ctx context.Context, r plan.Record, to int64, cause error) error {
	reason := plan.DropError
	if w.letters != nil {
		reason = plan.DropDeadLetter
		if err := w.letters.Write(ctx, w.letter(r, cause)); err != nil {
			return fmt.Errorf("write a dead letter to topic %q: %w", w.Target.DeadLetter, err)
		}
	}
	w.cfg.Monitor.Dropped(w.Operator, reason, cause)
	return w.store(ctx, nil, to)
}

// letter returns the dead letter of a record. A redrive passes it to the operator of the sink, which writes it to the end of the
// topic of the sink again.
func (w *writer) letter(r plan.Record, cause error) plan.Record {
	// the writer can keep them after an error
	r.Key = slices.Clone(r.Key)
	r.Value = slices.Clone(r.Value)
	own, redrives := plan.CutRedrives(r.Headers)
	r.Headers = plan.CloneHeaders(own)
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
	r.Timestamp = w.cfg.Now().UnixMilli() // retention counts from the failure
	return r
}

// via returns plan.HeaderVia. The operator of a sink has no state, so any task of its sub-topology will do. All letters of a
// partition go to the same one, which keeps those of a key in order.
func (w *writer) via() string {
	source := w.cfg.Plan.SubTopologies[w.sub].Sources[0].FullName(w.cfg.App)
	return plan.Via(source, w.partition.Partition%max(1, w.cfg.Topics.Layout().Partitions[source]))
}

// store passes one batch to the target.
func (w *writer) store(ctx context.Context, records []plan.Record, to int64) error {
	if err := w.announce(ctx, to); err != nil {
		return err
	}
	from := w.position.Load()
	if from == w.metadata.Begin {
		from = 0
	}
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	if err := w.writeTraced(w.log.WithContext(ctx), from, to, records); err != nil {
		// An ordered target gets the same batch again, so it has to divide its batches itself. It only needs enough time for them.
		mayBeTooLarge := w.server == nil || ctx.Err() != nil
		if mayBeTooLarge && !isRejection(err) && !errors.Is(err, sink.ErrFenced) {
			w.size.failed(len(records))
		}
		return err
	}
	w.size.stored(len(records))
	if len(records) > 0 {
		w.endStreak()
		w.metadata.Last = checkpoint.WitnessOf(&records[len(records)-1])
	}
	w.position.Store(to)
	w.cfg.Damages.Passed(w)
	w.cfg.Monitor.Metrics.SinkRecords.WithLabelValues(w.Operator).Add(float64(len(records)))
	w.recovered()
	if w.inGroup {
		return w.commit(ctx)
	}
	return nil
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
