package stream

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/app/assign"
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/task"
)

// phase is the phase of a task.
type phase uint8

const (
	phaseOpening   phase = iota // the App opens its stores and looks up its offsets
	phaseRestoring              // its stores read their changelogs
	phaseRunning
)

// running is a task of a worker.
type running struct {
	worker *worker
	id     plan.TaskID
	sub    *plan.SubTopology
	layout *assign.Layout // at the time of the opening
	phase  phase

	cancel context.CancelFunc // ends the opening
	opened chan struct{}      // closed after the opening
	result *opened            // result of the opening, valid after opened is closed

	task     *task.Task
	stores   []*task.LoggedStore
	sources  []source
	restores []*restore
	// finishing receives the result of finishRestore. It is nil unless that is in progress.
	finishing chan error
	fresh     *freshness
	calls     *asyncCalls // nil before the first call of an operator
	// changelogs has the changelog of each store, nil for stores without one.
	changelogs []*client.ProducerTopic
	logged     bool          // a store was written since the last commit
	counted    counted       // values at the last update of the metrics
	busy       time.Duration // duration of the turns since then
}

// source is a partition that the task reads.
type source struct {
	keys *keyWatch // nil if the partitions of keys do not matter
	feed
}

// restore is a store that reads its changelog.
type restore struct {
	store *task.LoggedStore
	name  string
	begin int64     // offset at which the restore began
	told  time.Time // last report of the progress
	noted time.Time // last log line
	feed
}

// dirty reports whether a commit would change something.
func (r *running) dirty() bool { return r.phase == phaseRunning && (r.logged || r.task.Dirty()) }

// turn runs the task for a while.
func (r *running) turn() (worked bool, err error) {
	switch r.phase {
	case phaseRestoring:
		return r.restoreOn()
	case phaseRunning:
		return r.process()
	}
	return false, nil
}

// process runs at most taskBudget records.
func (r *running) process() (worked bool, err error) {
	if worked, err = r.advanceCalls(); err != nil {
		return worked, err
	}
	for done := 0; done < taskBudget; {
		for i := range r.sources {
			if err := r.feedSource(i); err != nil {
				return worked, err
			}
		}
		n, err := r.task.Process(taskBudget - done)
		if err != nil {
			return worked, err
		}
		if n == 0 {
			break
		}
		done += n
		worked = true
		if r.worker.yield.Load() {
			r.worker.noteSlow(r)
			break
		}
	}
	return worked, nil
}

// feedSource fills the queue of a source if it is empty.
func (r *running) feedSource(i int) error {
	s := &r.sources[i]
	if !r.task.Needs(i) {
		return nil
	}
	moved, err := s.fill()
	for unreadable := (*client.UnreadableError)(nil); errors.As(err, &unreadable); moved, err = s.fill() {
		if err := r.task.Unreadable(i, unreadable.First, unreadable.Last, unreadable); err != nil {
			return err
		}
		r.task.Add(i, nil, unreadable.Last+1, -1)
	}
	if err != nil {
		return fmt.Errorf("task %s: source %q: %w", r.id, r.sub.Sources[i].Operator, r.worker.app.sourceError(err))
	}
	if !moved {
		return nil
	}
	r.lookAtKeys(s)
	r.task.Add(i, s.chunk.Records, s.chunk.Next, s.chunk.LeaderEpoch)
	if len(s.backlog) == 0 && s.chunk.Next >= s.end {
		r.task.CaughtUp(i)
	}
	return nil
}

// restoreOn applies fetched changelog records. The task starts when all of its stores have reached the ends of their changelogs.
func (r *running) restoreOn() (worked bool, err error) {
	ready := true
	for _, s := range r.restores {
		if s.next >= s.target {
			continue
		}
		moved, err := s.fillState(r.worker.app)
		if err != nil {
			return worked, fmt.Errorf("task %s: restore store %q from %s: %w", r.id, s.name, s.partition, err)
		}
		if moved {
			worked = true
			if err := s.store.Restore(s.chunk.Records, s.chunk.Next, s.chunk.LeaderEpoch); err != nil {
				return worked, fmt.Errorf("task %s: restore store %q: %w", r.id, s.name, err)
			}
			s.next = max(s.next, s.chunk.Next)
			r.reportRestore(s)
		}
		if s.next < s.target {
			ready = false
			continue
		}
		r.worker.remove(&s.feed)
		r.worker.log.Info().Stringer("task", r.id).Str("store", s.name).Int64("offsets", s.target-s.begin).Msg("restored a store")
	}
	if !ready {
		return worked, nil
	}
	if r.finishing == nil {
		r.finishing = make(chan error, 1)
		go r.finishRestore(r.finishing)
	}
	select {
	case err := <-r.finishing:
		r.finishing = nil
		if err != nil {
			return true, fmt.Errorf("task %s: %w", r.id, err)
		}
		return true, r.start()
	default:
		return worked, nil
	}
}

// finishRestore writes the restored stores to disk. That can take minutes, so it does not run on the worker's goroutine.
func (r *running) finishRestore(result chan<- error) {
	var err error
	for _, s := range r.stores {
		if err = s.Restored(); err != nil {
			break
		}
	}
	result <- err
	r.worker.post(func() {}) // wakes the worker
}

// reportInterval is the time between two reports of the progress of a restore, and noteInterval that between two log lines.
const (
	reportInterval = 500 * time.Millisecond
	noteInterval   = 10 * time.Second
)

func (r *running) reportRestore(s *restore) {
	a := r.worker.app
	now := time.Now()
	if s.next < s.target && now.Sub(s.told) < reportInterval {
		return
	}
	s.told = now
	total, left := s.target-s.begin, max(0, s.target-s.next)
	a.metrics.restoreLeft.WithLabelValues(r.id.String(), s.name).Set(float64(left))
	if s.noted.IsZero() {
		s.noted = now
	}
	if now.Sub(s.noted) >= noteInterval {
		s.noted = now
		r.worker.log.Info().Stringer("task", r.id).Str("store", s.name).Int64("restored", total-left).Int64("of", total).Msg("restoring a store")
	}
	a.queries.Load().restoring(r.id, RestoreHealth{Store: s.name, Restored: total - left, Total: total})
	if a.cfg.OnRestore == nil {
		return
	}
	a.status.listen.Lock()
	defer a.status.listen.Unlock()
	a.cfg.OnRestore(RestoreProgress{Task: r.id, Store: s.name, Restored: total - left, Total: total})
}

// start starts the task and the fetching of its sources.
func (r *running) start() error {
	a := r.worker.app
	if err := r.checkOffsets(); err != nil {
		a.fail(err)
		return nil
	}
	if err := r.task.Start(); err != nil {
		return err
	}
	r.phase = phaseRunning
	r.resumeApart()
	r.follow()
	a.queries.Load().add(r)
	a.status.addRestoring(-1)
	r.worker.log.Info().Stringer("task", r.id).Msg("the task runs")
	return nil
}

// ErrOffsetsForgotten means that the cluster has deleted the committed offsets of an app, but not its state. Clusters do so if no
// process has run for some time (offsets.retention.minutes, by default a week). The app would read its inputs from the beginning
// and count all records again.
var ErrOffsetsForgotten = errors.New("the cluster has deleted the committed offsets of the app, but not its state: records would count twice")

// checkOffsets returns an error if the task has state but no committed offsets. That cannot happen by a crash, because a
// transaction contains both.
func (r *running) checkOffsets() error {
	a := r.worker.app
	if !r.result.forgotten || a.cfg.Guarantee != ExactlyOnce {
		return nil
	}
	for i, s := range r.stores {
		found := false
		err := s.Scan(nil, nil, false, func(_, _ []byte) bool { found = true; return false })
		if err != nil {
			return fmt.Errorf("task %s: %w", r.id, err)
		}
		if found && !r.sub.Stores[i].NoChangelog {
			return fmt.Errorf("task %s, store %q: %w: start the app over with `leat app reset %s`", r.id, r.sub.Stores[i].Name, ErrOffsetsForgotten, a.cfg.AppID)
		}
	}
	return nil
}

// follow starts to fetch the sources at the position of the task.
func (r *running) follow() {
	for i := range r.sources {
		if s := &r.sources[i]; r.task.Reads(i) {
			r.worker.intake.add(&s.feed, r.result.begins[i].topic, r.task.Position(i), r.worker.app.reset(s.partition.Topic))
		}
	}
}

// close ends the task. committed reports whether the last commit contains everything. Then the stores make a checkpoint, and the
// next start does not need to restore them.
func (r *running) close(committed bool) {
	a := r.worker.app
	a.queries.Load().remove(r.id)
	r.discardCalls()
	r.observe()
	if r.phase == phaseOpening {
		r.cancel()
		<-r.opened
		r.result.close()
	}
	if r.finishing != nil {
		<-r.finishing // the next opening verifies the stores
	}
	if r.phase != phaseRunning {
		a.status.addRestoring(-1)
	}
	for i := range r.sources {
		r.worker.remove(&r.sources[i].feed)
	}
	for _, s := range r.restores {
		r.worker.remove(&s.feed)
	}
	if r.task == nil {
		return
	}
	var failed []error
	if committed && r.phase == phaseRunning {
		for _, s := range r.stores {
			failed = append(failed, s.Checkpoint(time.Now()))
		}
	}
	failed = append(failed, r.task.Close())
	if err := errors.Join(failed...); err != nil {
		r.worker.log.Warn().Err(err).Stringer("task", r.id).Msg("closing a task failed; the next start restores more of its stores")
		a.status.report(err)
	}
	a.metrics.forget(r.id)
}
