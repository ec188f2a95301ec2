package stream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
)

const (
	// taskBudget is the number of records after which the next task gets its turn.
	taskBudget = 4096
	// punctuateInterval is the time between two punctuations of an idle task.
	punctuateInterval = time.Second
)

// worker runs tasks on one goroutine. Only that goroutine uses the fields, except where a comment says otherwise.
type worker struct {
	app   *App
	index int
	log   zerolog.Logger
	intake
	producer *client.Producer // replaced under mu
	tasks    []*running       // ordered by id

	now           time.Time // of this turn of the loop
	nextCommit    time.Time
	nextPunctuate time.Time
	nextObserve   time.Time
	restarts      restarts

	// yield ends the turn of a task, because a commit or a call is due. The timer sets it at interruptAt. Any goroutine
	// can set it.
	yield       atomic.Bool
	timer       *time.Timer
	interruptAt time.Time
	clock       turnClock
	turn        int      // index in tasks of the next one to run
	failing     *running // task that caused the current error, or nil
	recoveries  map[plan.TaskID]*recovery
	alone       map[string]bool // topics that rejected a record; if true, careful tasks send records one by one
	slow        *slowRecord     // slow record since the last commit
	// ending is true after the offsets were sent and before the stores have applied the commit. After an error in
	// between, the worker does not know whether the commit was successful.
	ending bool
	// timedOut is the last time at which a transaction took too long. For some time after that, transactions begin only
	// with the commit, when all results are computed.
	timedOut  time.Time
	stopped   bool
	stopError error // error of the last commit, valid after run has returned

	wake  chan struct{}
	ended chan struct{} // closed when run has returned

	mu        sync.Mutex
	calls     []func()
	cancel    context.CancelFunc // ends the current request to the cluster, see interruptible
	lost      bool               // the tasks must be closed without a commit
	purgeable map[client.Partition]int64
}

func newWorker(ctx context.Context, a *App, index int) (*worker, error) {
	w := &worker{
		app: a, index: index, log: a.log.With().Int("worker", index).Logger(), intake: newIntake(a.fetcher),
		wake: make(chan struct{}, 1), ended: make(chan struct{}), purgeable: make(map[client.Partition]int64),
		recoveries: make(map[plan.TaskID]*recovery), alone: make(map[string]bool),
	}
	w.timer = time.AfterFunc(a.cfg.CommitInterval, func() { w.yield.Store(true) })
	if err := w.openProducer(ctx); err != nil {
		return nil, err
	}
	return w, nil
}

// openProducer creates a producer for all topics that the plan writes.
func (w *worker) openProducer(ctx context.Context) error {
	p, err := w.app.client.NewProducer(ctx, client.ProducerConfig{
		Codec: w.app.cfg.codec(), TransactionalID: w.app.transactionalID(w.index), TransactionTimeout: w.app.cfg.TransactionTimeout,
	})
	if err != nil {
		return err
	}
	_, written, changelogs := w.app.plan.Topics(w.app.cfg.AppID)
	if err := p.Topics(ctx, slices.Concat(written, changelogs)...); err != nil {
		p.Close()
		return err
	}
	p.SendLate(w.late())
	w.mu.Lock()
	defer w.mu.Unlock()
	w.producer = p
	return nil
}

// lateFor is the time for which transactions begin late after one that took too long.
const lateFor = time.Minute

func (w *worker) late() bool { return time.Since(w.timedOut) < lateFor }

// post runs call on the worker's goroutine. It is safe for concurrent use.
func (w *worker) post(call func()) {
	w.mu.Lock()
	w.calls = append(w.calls, call)
	w.mu.Unlock()
	w.yield.Store(true)
	w.wakeUp()
}

// wakeUp ends the current or next sleep of the worker. It is safe for concurrent use.
func (w *worker) wakeUp() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// call runs f on the worker's goroutine and closes the channel after that. It is safe for concurrent use.
func (w *worker) call(f func()) <-chan struct{} {
	done := make(chan struct{})
	w.post(func() {
		defer close(done)
		f()
	})
	return done
}

// interrupt ends the current request to the cluster and prevents commits until the tasks are closed. It is safe for
// concurrent use.
func (w *worker) interrupt() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lost = true
	if w.cancel != nil {
		w.cancel()
	}
	w.producer.Abort()
}

// await waits until a call has run or the worker has ended.
func (w *worker) await(done <-chan struct{}) {
	select {
	case <-done:
	case <-w.ended:
	}
}

// stop makes the last commit and ends run.
func (w *worker) stop() {
	// Interrupt a worker that waits for a cluster without an answer.
	late := time.AfterFunc(w.app.cfg.StopTimeout, w.interrupt)
	w.post(func() {
		inTime := late.Stop()
		w.stopped = true
		if !slices.ContainsFunc(w.tasks, (*running).dirty) { // nothing can be lost
			w.closeTasks(func(*running) bool { return true }, true)
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), w.app.cfg.StopTimeout)
		defer cancel()
		err, _ := w.interruptible(ctx, w.commit)
		if err != nil && (!inTime || !errors.Is(err, client.ErrFenced)) {
			w.stopError = fmt.Errorf("the last commit failed, so the next start processes its records again: %w", err)
		}
		w.closeTasks(func(*running) bool { return true }, err == nil)
	})
}

// revoke commits and closes tasks. It closes the channel after that.
func (w *worker) revoke(ids []plan.TaskID) <-chan struct{} {
	return w.call(func() {
		leaves := func(r *running) bool { return slices.Contains(ids, r.id) }
		var err error
		if slices.ContainsFunc(w.tasks, func(r *running) bool { return leaves(r) && r.dirty() }) {
			err = w.tryCommit()
		}
		w.closeTasks(leaves, err == nil)
		for _, id := range ids {
			w.forget(id)
		}
		switch {
		case err == nil:
		case w.app.cfg.Guarantee == ExactlyOnce || w.failing != nil:
			// The transaction has output of the closed tasks, so it must be aborted. The other tasks start again from
			// their last commit.
			w.recoverFrom(fmt.Errorf("%w: tasks have left without a commit", client.ErrProducerFailed))
		case errors.Is(err, state.ErrDamaged):
			w.recoverFrom(err)
		}
	})
}

// lose closes all tasks without a commit.
func (w *worker) lose() <-chan struct{} {
	w.interrupt()
	return w.call(func() {
		w.mu.Lock()
		w.lost = false
		w.mu.Unlock()
		w.closeTasks(func(*running) bool { return true }, false)
		w.renewProducer()
	})
}

// run is the worker's goroutine. It returns after stop.
func (w *worker) run() {
	defer close(w.ended)
	defer w.timer.Stop()
	for {
		w.now = w.app.cfg.Clock.Now()
		w.runCalls()
		if w.stopped {
			return
		}
		w.take()
		worked, err := false, w.checkSpace()
		if err == nil {
			worked, err = w.runTasks()
		}
		if err == nil {
			w.now = w.app.cfg.Clock.Now()
			err = w.due()
		}
		if err != nil {
			w.recoverFrom(err)
			continue
		}
		if !worked {
			w.idle()
		}
	}
}

func (w *worker) runCalls() {
	w.mu.Lock()
	calls := w.calls
	w.calls = nil
	w.mu.Unlock()
	for _, call := range calls {
		call()
	}
}

// runTasks runs the tasks in turn until a commit is due. worked reports whether one of them had something to do.
func (w *worker) runTasks() (worked bool, err error) {
	paused := w.app.paused.Load()
	for range w.tasks {
		w.turn++
		r := w.tasks[w.turn%len(w.tasks)]
		if r.phase == phaseRunning && paused || w.recoveries[r.id].waits(w.now) {
			continue
		}
		begin := time.Now()
		w.clock.begin(r, begin)
		did, err := r.turn()
		w.clock.end()
		if err != nil {
			w.failing = r
			return worked, err
		}
		if did {
			r.busy += time.Since(begin)
			if w.yield.Load() {
				return true, nil // the next turn begins with the next task
			}
		}
		worked = worked || did
	}
	return worked, nil
}

// due runs the timers of operators and commits, if it is time.
func (w *worker) due() error {
	if !w.now.Before(w.nextPunctuate) {
		w.nextPunctuate = w.now.Add(punctuateInterval)
		for _, r := range w.tasks {
			if r.phase == phaseRunning && !w.app.paused.Load() && !w.recoveries[r.id].waits(w.now) {
				if err := r.task.Punctuate(); err != nil {
					w.failing = r
					return err
				}
			}
		}
	}
	if !w.now.Before(w.nextObserve) {
		w.nextObserve = w.now.Add(observeInterval)
		for _, r := range w.tasks {
			r.observe()
		}
	}
	apart := w.apartDue()
	full := slices.ContainsFunc(w.tasks, func(r *running) bool { return r.phase == phaseRunning && r.task.Full() })
	resumes := false
	for _, c := range w.recoveries {
		resumes = resumes || c.due(w.now)
	}
	if w.now.Before(w.nextCommit) && apart == nil && !full && !resumes {
		if w.yield.Load() {
			w.interruptIn(w.nextCommit.Sub(w.now)) // a call has interrupted the tasks
		}
		return nil
	}
	w.updateMetrics()
	err, interrupted := w.commitNow()
	if err != nil || interrupted {
		return err
	}
	if len(w.recoveries) > 0 {
		w.settleDown()
	}
	if apart != nil {
		return w.runApart(apart)
	}
	return nil
}

// interruptIn interrupts the tasks after d.
func (w *worker) interruptIn(d time.Duration) {
	w.yield.Store(false)
	w.interruptAt = time.Now().Add(d)
	w.timer.Reset(d)
}

// commitNow commits and schedules the next commit. If a call has interrupted the commit, that call runs next.
func (w *worker) commitNow() (err error, interrupted bool) {
	if late := w.late(); late && time.Since(w.interruptAt) > w.app.cfg.TransactionTimeout/4 {
		w.timedOut = time.Now() // the functions are still as slow
	} else if !late && !w.timedOut.IsZero() {
		w.timedOut = time.Time{}
		w.producer.SendLate(false)
	}
	if slices.ContainsFunc(w.tasks, (*running).dirty) {
		err, interrupted = w.interruptible(context.Background(), w.commit)
		if interrupted {
			err = nil
		}
	}
	w.nextCommit = w.now.Add(w.app.cfg.CommitInterval)
	w.interruptIn(w.app.cfg.CommitInterval)
	return err, interrupted
}

// interruptible makes a request to the cluster that interrupt can end.
func (w *worker) interruptible(ctx context.Context, ask func(context.Context) error) (err error, interrupted bool) {
	within, cancel := context.WithCancel(ctx)
	defer cancel()
	w.mu.Lock()
	if w.lost {
		w.mu.Unlock()
		return client.ErrFenced, true
	}
	w.cancel = cancel
	w.mu.Unlock()
	err = ask(within)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cancel = nil
	return err, err != nil && w.lost
}

// idle sends the collected output and sleeps until there is something to do.
func (w *worker) idle() {
	// Output need not wait for the commit. The next commit reports the error of a failed producer.
	_ = w.producer.Send()
	until := w.nextPunctuate
	for _, r := range w.tasks {
		if r.dirty() && w.nextCommit.Before(until) {
			until = w.nextCommit
		}
		if c := w.recoveries[r.id]; c != nil {
			for _, resume := range []time.Time{c.ofTask.resume, c.ofRecord.resume} {
				if w.now.Before(resume) && resume.Before(until) {
					until = resume
				}
			}
		}
		if r.phase != phaseRunning || w.app.paused.Load() {
			continue
		}
		if ms, waits := r.task.WaitsUntil(); waits {
			if at := time.UnixMilli(ms); at.Before(until) {
				until = at
			}
		}
	}
	timer := time.NewTimer(max(time.Millisecond, until.Sub(w.app.cfg.Clock.Now())))
	defer timer.Stop()
	select {
	case <-w.inbox.Ready():
	case <-w.wake:
	case <-timer.C:
	}
}

// recoverFrom handles an error. After a lost membership, the group closes the tasks. If a restart of the tasks cures the
// error, they restart with a new producer. Any other error stops the App.
func (w *worker) recoverFrom(err error) {
	w.mu.Lock()
	lost := w.lost
	w.mu.Unlock()
	failing := w.failing
	w.failing = nil
	var refused *client.RefusedError
	switch {
	case lost:
		return // the call that closes the tasks comes next
	case errors.Is(err, client.ErrFenced):
		// Another process may have the tasks now. The group assigns them again.
		w.app.group.Rejoin()
		w.closeTasks(func(*running) bool { return true }, false)
		w.renewProducer()
		w.app.forget(w.index)
		return
	case errors.As(err, &refused) && w.refused(refused):
		return
	case errors.Is(err, client.ErrTimedOut) && w.late() && w.slow != nil:
		// The transaction took too long, although it began after all results were computed.
		w.taskFailed(w.slow.task, fmt.Errorf("%w: %w", w.slow.err, err))
		return
	case restartable(err) == "" && failing != nil:
		w.taskFailed(failing, err)
		return
	case restartable(err) != "" && w.restarts.another(err, time.Now(), w.app.cfg.TransactionTimeout):
		w.log.Warn().Err(err).Msg(restartable(err) + "; starting the tasks again from their last commit")
		w.app.status.report(err)
		if errors.Is(err, client.ErrTimedOut) {
			w.timedOut = time.Now()
		}
		if w.restart() {
			return
		}
	default:
		w.app.fail(err)
	}
	// Wait for stop.
	w.closeTasks(func(*running) bool { return true }, false)
}

// restart opens all tasks of the worker again with a new producer. Changes that were not committed are discarded.
func (w *worker) restart() bool {
	ids := make([]plan.TaskID, len(w.tasks))
	for i, r := range w.tasks {
		ids[i] = r.id
	}
	w.closeTasks(func(*running) bool { return true }, false)
	w.ending = false
	if !w.renewProducer() {
		return false
	}
	w.app.status.addRestoring(len(ids))
	w.open(ids)
	return true
}

// renewProducer replaces the producer and discards its batches in flight. It waits while no broker answers. It returns
// false if the worker should stop or has lost its tasks.
func (w *worker) renewProducer() bool {
	w.producer.Close()
	err, interrupted := w.interruptible(context.Background(), w.openProducer)
	if err != nil && !interrupted {
		w.app.fail(err)
	}
	return err == nil
}

// closeTasks closes the matching tasks. committed reports whether they have no changes that a close would discard.
func (w *worker) closeTasks(matches func(*running) bool, committed bool) {
	w.tasks = slices.DeleteFunc(w.tasks, func(r *running) bool {
		if !matches(r) {
			return false
		}
		r.close(committed)
		return true
	})
}

// tryCommit commits before tasks leave. After an error, close them without a commit.
func (w *worker) tryCommit() error {
	ctx, cancel := context.WithTimeout(context.Background(), w.app.cfg.StopTimeout)
	defer cancel()
	err, _ := w.interruptible(ctx, w.commit)
	if err == nil {
		return nil
	}
	w.log.Warn().Err(err).Msg("the commit before a move of tasks failed; the new owners start from the commit before it")
	w.app.status.report(err)
	// If an operator has failed, the next owner of the task applies its policy. After other errors, for example of a
	// store, the remaining tasks of the worker cannot continue either.
	if w.failing == nil && !errors.Is(err, client.ErrFenced) && restartable(err) == "" && ctx.Err() == nil {
		w.app.fail(err)
	}
	return err
}

// takePurgeable returns the offsets up to which records of internal topics can be deleted. It is safe for concurrent use.
func (w *worker) takePurgeable() map[client.Partition]int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := w.purgeable
	w.purgeable = make(map[client.Partition]int64)
	return out
}
