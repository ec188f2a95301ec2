package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
)

// commitDue commits, schedules the next commit, and finishes any recovery that was waiting for a commit.
func (w *Worker) commitDue() error {
	if w.state == Deferring && w.overdue() > w.cfg.TransactionTimeout/4 {
		w.enter(Deferring) // user functions are still slow
	}
	w.measure()
	dirty := w.dirty()
	err := w.commit(w.ctx)
	w.schedule(dirty)
	if err != nil {
		return err
	}
	return w.settle()
}

// measure reports the tasks to the observer. A worker with many tasks reports the unchanged ones only occasionally,
// so that committing a single record doesn't cost work for every task.
func (w *Worker) measure() {
	all := len(w.tasks) <= fewTasks || w.now.Sub(w.measuredAll).Abs() >= measureAllInterval
	if all {
		w.measuredAll = w.now
	}
	w.eachRunning(func(t *Task) {
		if all || t.Dirty() {
			w.cfg.Observer.Measure(t)
		}
	})
}

// dirty reports whether a commit would change something.
func (w *Worker) dirty() bool { return slices.ContainsFunc(w.tasks, (*Task).Dirty) }

// overdue returns how long the current step has delayed the commit.
func (w *Worker) overdue() time.Duration {
	now := w.cfg.Now()
	return min(now.Sub(w.sliceDeadline), now.Sub(w.began))
}

// commit runs the five steps described in the package comment. After an error, the tasks must return to their last
// commit.
func (w *Worker) commit(ctx context.Context) error {
	var dirty []*Task
	for _, t := range w.tasks {
		if t.Dirty() {
			dirty = append(dirty, t)
		}
	}
	if len(dirty) == 0 {
		return nil
	}
	if ctx.Err() != nil || w.producer == nil || w.state == Failed {
		return errInterrupted
	}
	w.ctx = ctx
	begin := w.cfg.Now()
	for _, t := range dirty {
		if err := w.flush(t); err != nil {
			return t.blame(err)
		}
	}
	flushed := w.cfg.Now()
	offsets, err := w.publish(ctx, dirty)
	if err != nil {
		return err
	}
	w.waited = w.cfg.Now().Sub(flushed)
	w.failpoint("before store apply")
	if err := w.apply(dirty); err != nil {
		return err
	}
	for p, o := range offsets {
		w.cfg.Topics.Processed(p, o.Offset)
		if w.cfg.Announce != nil {
			w.cfg.Announce(p, o)
		}
	}
	w.restarts = restarts{}
	w.slow = nil
	w.cfg.Observer.Committed(dirty, offsets, w.cfg.Now().Sub(begin))
	for _, t := range dirty {
		t.committedRecords = t.Operators.Records()
		t.sendReplies()
		t.releasePreviousStores()
	}
	w.failpoint("before checkpoint")
	defer w.failpoint("after checkpoint")
	return w.checkpointStores()
}

// prepareToStop makes the next commit record which windows have closed. If the windows were empty, tasks would
// otherwise put that off for a few seconds.
func (w *Worker) prepareToStop() {
	w.eachRunning(func(t *Task) { t.Operators.PublishClosedWindows() })
}

// flush flushes a task's caches. If downstream operators make the flush slow, it lowers the limit on cached results,
// so that future commits fit within the transaction timeout.
func (w *Worker) flush(t *Task) error {
	w.current.Store(t)
	defer w.current.Store(nil)
	waiting := t.Operators.Pending()
	begin := w.cfg.Now()
	if err := t.Operators.Prepare(); err != nil {
		return err
	}
	bound := w.cfg.TransactionTimeout / 8
	switch took := w.cfg.Now().Sub(begin); {
	case took > bound && waiting > 0:
		t.Operators.LimitFlush(max(1, int(int64(waiting)*int64(bound)/int64(took))))
	case took < bound/4 && t.Operators.Full():
		t.Operators.LimitFlush(2 * waiting)
	}
	return nil
}

// publish commits the output and the offsets.
func (w *Worker) publish(ctx context.Context, tasks []*Task) (map[client.Partition]checkpoint.Commit, error) {
	w.failpoint("before produce")
	offsets, err := w.produce(ctx, tasks)
	if err != nil {
		return nil, err
	}
	w.failpoint("after produce")
	if offsets == nil || slices.ContainsFunc(tasks, (*Task).missedForecast) {
		var encoded map[client.Partition]client.Offset
		offsets, encoded, err = w.offsetsOf(tasks, (*Task).acknowledgedEnd)
		if err == nil {
			err = w.producer.CommitOffsets(ctx, encoded)
		}
	}
	if err != nil || !w.cfg.ExactlyOnce {
		return offsets, err
	}
	w.failpoint("after offsets")
	if err := w.producer.CommitTransaction(ctx); err != nil {
		return nil, err
	}
	w.failpoint("after end")
	return offsets, nil
}

// produce waits until the cluster has acknowledged all output. If a client is waiting for this commit, produce begins
// with the offsets, and returns them. Otherwise it returns nil.
//
// With [Config.OverlapOffsets], the output is sent at the same time, which saves a round trip. Otherwise the output
// follows once the offsets have opened the transaction. That order matters on Apache Kafka, because these commits run
// back to back (pace.go), and a transaction can't begin while the previous one's markers are being written. Kafka
// refuses early offsets at once, so the client can soon retry. But it holds early records for 20 ms before it tries
// them again (add.partitions.to.txn.retry.backoff.ms, KIP-890), although the markers may need only 1 ms.
//
// Offsets sent this early contain predicted changelog ends, so publish resends them if a prediction was wrong.
func (w *Worker) produce(ctx context.Context, tasks []*Task) (map[client.Partition]checkpoint.Commit, error) {
	awaited := w.cfg.ExactlyOnce && w.state == Normal && slices.ContainsFunc(tasks, (*Task).hasUncommittedDecisions)
	if !awaited {
		return nil, w.producer.Flush(ctx)
	}
	early, encoded, err := w.offsetsOf(tasks, (*Task).expectedEnd)
	if err != nil {
		return nil, err
	}
	if w.cfg.OverlapOffsets {
		w.producer.Send()
	}
	err = w.producer.CommitOffsets(ctx, encoded)
	if errors.Is(err, client.ErrFenced) {
		return nil, err
	}
	return early, cmp.Or(w.producer.Flush(ctx), err) // a refused batch also fails the offsets, and Flush has the cause
}

// offsetsOf returns what the tasks commit, both decoded and encoded.
func (w *Worker) offsetsOf(tasks []*Task, end endFunc) (map[client.Partition]checkpoint.Commit, map[client.Partition]client.Offset, error) {
	encoded := make(map[client.Partition]client.Offset)
	offsets := make(map[client.Partition]checkpoint.Commit)
	for _, t := range tasks {
		for i, o := range t.Operators.Offsets() {
			p := client.Partition{Topic: o.Topic, Partition: t.ID.Partition}
			if i == 0 {
				o.Checkpoint.Changelogs = t.changelogEnds(end)
			}
			if w.cfg.Provenance != nil {
				o.Checkpoint.Provenance = w.cfg.Provenance(p, o.Offset)
			}
			metadata, err := o.Checkpoint.Encode()
			if err != nil {
				return nil, nil, t.blame(fmt.Errorf("task %s: %w", t.ID, err))
			}
			offsets[p] = checkpoint.Commit{Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Checkpoint: o.Checkpoint}
			encoded[p] = client.Offset{Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Metadata: metadata}
		}
		if err := t.addHeirs(encoded); err != nil {
			return nil, nil, t.blame(fmt.Errorf("task %s: %w", t.ID, err))
		}
	}
	return offsets, encoded, nil
}

// apply applies a commit to the stores.
func (w *Worker) apply(committed []*Task) error {
	var failed []error
	for _, t := range committed {
		t.logged = false
		t.expectMarkers()
		t.forgetHeirs()
		if t.calls != nil {
			clear(t.calls.successors)
		}
		failed = append(failed, t.Operators.Committed())
		if r := w.recoveries[t.ID]; r != nil {
			r.committed(t.position())
			t.Operators.RunAgain(r.ofTask.attempts)
		}
		for i, s := range t.Stores {
			if before := s.ExpiredBefore(); before > 0 {
				w.cfg.Topics.Expired(w.cfg.Changelog(t.ID, t.Sub.Stores[i]), before)
			}
		}
	}
	return errors.Join(failed...)
}

// checkpointStores writes any local store checkpoints that are due. Call it directly after a commit.
func (w *Worker) checkpointStores() error {
	now := w.cfg.Now()
	var failed []error
	w.eachRunning(func(t *Task) {
		for _, s := range t.Stores {
			if s.CheckpointDue(now) {
				failed = append(failed, s.Checkpoint(now))
			}
		}
	})
	return errors.Join(failed...)
}

func (w *Worker) failpoint(step string) {
	if w.cfg.Failpoint != nil {
		w.cfg.Failpoint(step)
	}
}
