package stream

import (
	"context"
	"errors"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/task"
)

// commit commits everything that the tasks of the worker have done, in the order of docs/architecture.md, "State and
// commits": it writes the caches to outputs and changelogs, waits for the acknowledgements, commits the offsets, ends
// the transaction, and then applies the changes to the stores. After an error, the tasks must return to their last
// commit.
func (w *worker) commit(ctx context.Context) error {
	begin := w.app.cfg.Clock.Now()
	var dirty []*running
	for _, r := range w.tasks {
		if r.dirty() {
			if err := w.flush(r); err != nil {
				return err
			}
			dirty = append(dirty, r)
		}
	}
	if len(dirty) == 0 {
		return nil
	}
	offsets := make(map[client.Partition]client.Offset)
	var list []task.Offset
	for _, r := range dirty {
		list = r.task.Offsets(list[:0])
		for _, o := range list {
			p := client.Partition{Topic: o.Topic, Partition: r.id.Partition}
			offsets[p] = client.Offset{Offset: o.Offset, LeaderEpoch: o.LeaderEpoch, Metadata: o.Note}
		}
	}
	if err := w.publish(ctx, offsets); err != nil {
		return err
	}
	w.app.failpoint("before store apply")
	var failed []error
	for _, r := range dirty {
		r.logged = false
		if err := r.task.Committed(); err != nil {
			failed = append(failed, err)
		}
		r.fresh.commit(offsets)
		if c := w.recoveries[r.id]; c != nil {
			c.committed(r.position(), w.now)
			r.task.RunAgain(c.ofTask.attempts)
		}
	}
	if err := errors.Join(failed...); err != nil {
		return err
	}
	w.ending = false
	w.notePurgeable(offsets, dirty)
	w.restarts, w.slow = restarts{}, nil
	w.app.metrics.commits.Observe(w.app.cfg.Clock.Now().Sub(begin).Seconds())
	w.app.failpoint("before checkpoint")
	err := w.checkpoint()
	w.app.failpoint("after checkpoint")
	return err
}

// flush writes the caches of a task. If the operators behind its stores are slow, fewer results may wait for the next
// flush, so that a commit takes less time than a transaction may.
func (w *worker) flush(r *running) error {
	waiting, begin := r.task.Pending(), time.Now()
	if err := r.task.Prepare(); err != nil {
		w.failing = r
		return err
	}
	bound := w.app.cfg.TransactionTimeout / 8
	switch took := time.Since(begin); {
	case took > bound && waiting > 0:
		r.task.LimitFlush(max(1, int(int64(waiting)*int64(bound)/int64(took))))
	case took < bound/4 && r.task.Full():
		r.task.LimitFlush(2 * waiting)
	}
	return nil
}

// publish commits the output and the offsets.
func (w *worker) publish(ctx context.Context, offsets map[client.Partition]client.Offset) error {
	w.app.failpoint("before produce")
	if err := w.producer.Flush(ctx); err != nil {
		return err
	}
	w.app.failpoint("after produce")
	w.ending = true
	if w.app.cfg.Guarantee == AtLeastOnce {
		return w.app.group.Commit(ctx, offsets)
	}
	if err := w.producer.SendOffsets(ctx, w.app.group, offsets); err != nil {
		return err
	}
	w.app.failpoint("after offsets")
	if err := w.producer.EndTransaction(ctx, true); err != nil {
		return err
	}
	w.app.failpoint("after end")
	return nil
}

// abandonTimeout limits the abort of a transaction when the App ends. Otherwise, the cluster aborts it after the
// transaction timeout.
const abandonTimeout = 2 * time.Second

// abandon closes the producer. It aborts the open transaction first, so that the next owners of the tasks need not wait
// for its timeout.
func (w *worker) abandon() {
	defer w.producer.Close()
	if !w.producer.InTransaction() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), abandonTimeout)
	defer cancel()
	if err := w.producer.EndTransaction(ctx, false); err != nil {
		w.log.Debug().Err(err).Msg("aborting the transaction failed; the cluster aborts it after its timeout")
	}
}

// notePurgeable records up to which offsets repartition topics are processed and changelogs have expired.
func (w *worker) notePurgeable(offsets map[client.Partition]client.Offset, committed []*running) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for p, o := range offsets {
		if w.app.repartition[p.Topic] {
			w.purgeable[p] = o.Offset
		}
	}
	for _, r := range committed {
		for i, s := range r.stores {
			if before := s.ExpiredBefore(); before > 0 {
				w.purgeable[w.app.changelogPartition(r.id, r.sub.Stores[i])] = before
			}
		}
	}
}
