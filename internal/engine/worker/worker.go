package worker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/task"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/mutant"
)

const (
	// punctuateInterval is the time between two punctuations of an idle task.
	punctuateInterval = time.Second
	// sampleInterval is the time between two calls of Observer.Sample.
	sampleInterval = 200 * time.Millisecond
	// A worker with more than fewTasks measures its unchanged tasks once in measureAllInterval. The interval is a little shorter
	// than an idle worker's sleep.
	fewTasks           = 16
	measureAllInterval = punctuateInterval * 9 / 10
)

// Worker runs tasks. Only Yield, Pause and CurrentTask are safe for concurrent use.
//
// The owner interrupts a worker by ending the context of its present call. The worker then neither commits nor recovers
// from errors, and the owner must continue with Lose or Stop.
type Worker struct {
	cfg     *Config
	host    Host
	cluster Cluster
	log     zerolog.Logger

	producer  Producer // nil if the next step has to replace it
	tasks     []*Task  // ordered by id
	slicesRun int      // number of time slices so far; it chooses the next task
	draining  bool     // set by BeginDrain

	state      State
	stateUntil time.Time       // when the worker can return to Normal
	fatal      error           // why the state is Failed
	singly     map[string]bool // topics whose records are sent singly
	recoveries map[plan.TaskID]*recovery
	restarts   restarts
	slow       *failure // a record that has delayed the present commit, or nil

	// ctx and began belong to the present step. now is the wall time of the operators, which changes twice in a step.
	ctx                                   context.Context
	began, now                            time.Time
	nextCommit, nextPunctuate, nextSample time.Time
	measuredAll                           time.Time
	// sliceDeadline is the time at which time slices are cut short for the commit. It counts from the end of the last commit, and
	// nextCommit from its beginning. Otherwise a commit that takes longer than the interval would leave time for one record.
	sliceDeadline time.Time
	// earliestCommit is the time from which a worker without work commits, see pace.go.
	earliestCommit time.Time
	written        written
	// latestCommit is the time until which a backlog can postpone the commit. waited is how long the last commit has waited for
	// the cluster, and lastWorked is the end of the last step in which a task had something to do.
	latestCommit, lastWorked time.Time
	waited                   time.Duration

	yield, paused atomic.Bool
	current       atomic.Pointer[Task]
}

// New returns a worker without tasks.
func New(cfg *Config, host Host, cluster Cluster, log zerolog.Logger) *Worker {
	first := cfg.Now().Add(cfg.CommitInterval)
	return &Worker{
		cfg: cfg, host: host, cluster: cluster, log: log, state: Normal, nextCommit: first, sliceDeadline: first,
		earliestCommit: cfg.Now().Add(cfg.CommitInterval / earlyCommitsPerInterval), written: written{topics: make(map[string]*[]bool)},
		singly: make(map[string]bool), recoveries: make(map[plan.TaskID]*recovery),
	}
}

// State returns the present state.
func (w *Worker) State() State { return w.state }

// Tasks returns the tasks in order. The slice is valid until the next call of another method.
func (w *Worker) Tasks() []*Task { return w.tasks }

// NextCommit returns the time at which the tasks have to yield to the next commit.
func (w *Worker) NextCommit() time.Time { return w.sliceDeadline }

// Yield ends the present or next step after the record that is being processed.
func (w *Worker) Yield() { w.yield.Store(true) }

// Pause stops or continues the processing of records and timers. Restores and commits continue.
func (w *Worker) Pause(paused bool) { w.paused.Store(paused) }

// CurrentTask returns the task that runs now, or nil. Other goroutines may only use its ID and [Task.Locate].
func (w *Worker) CurrentTask() *Task { return w.current.Load() }

// Connect replaces the producer if the worker has no valid one. Step does that too. Call it at the start of a process, to
// abort the transaction of its last run and to find problems early.
func (w *Worker) Connect(ctx context.Context) error {
	if w.producer != nil {
		return nil
	}
	p, err := w.cluster.ReplaceProducer(ctx)
	if err != nil {
		return err
	}
	w.producer = p
	p.Defer(w.state >= Deferring)
	return nil
}

// Open adds tasks. The next steps open, restore and run them.
func (w *Worker) Open(ids []plan.TaskID) {
	for _, id := range ids {
		w.tasks = append(w.tasks, newTask(w, id))
	}
	slices.SortFunc(w.tasks, func(a, b *Task) int { return assign.CompareTasks(a.ID, b.ID) })
}

// Revoke commits and closes tasks that move to another worker. If the commit fails or ctx ends, their new owner
// starts from the commit before it, and so do the tasks that stay.
func (w *Worker) Revoke(ctx context.Context, ids []plan.TaskID) {
	leaves := func(t *Task) bool { return slices.Contains(ids, t.ID) }
	var err error
	if slices.ContainsFunc(w.tasks, func(t *Task) bool { return leaves(t) && t.Dirty() }) && !mutant.Is(mutant.LeftTaskNotAborted) {
		err = w.commit(ctx)
	}
	if !mutant.Is(mutant.RevokedTaskCommits) {
		w.closeTasks(leaves, err == nil)
	}
	for _, id := range ids {
		w.forget(id)
	}
	if err == nil || w.state == Failed {
		return
	}
	w.log.Warn().Err(err).Msg("the commit before a move of tasks failed; the new owners start from the commit before it")
	w.cfg.Observer.Report(err)
	if f := w.describe(err); f.task == nil && !fenced.explains(f) && !brokenEnvironment.explains(f) && ctx.Err() == nil {
		w.stop(err)
		return
	}
	// The transaction has output of the closed tasks, so it must be aborted. If an operator has failed, the next owner
	// of its task applies the policy.
	w.Reopen()
}

// Lose closes all tasks without a commit, because the group has given them to others.
func (w *Worker) Lose() {
	for _, id := range w.abandon() {
		w.forget(id)
	}
}

// Reopen opens all tasks again at their last commit, with a new producer. Their failures still count.
func (w *Worker) Reopen() { w.Open(w.abandon()) }

// abandon closes all tasks without a commit and returns their ids. The next step aborts the transaction.
func (w *Worker) abandon() []plan.TaskID {
	ids := make([]plan.TaskID, len(w.tasks))
	for i, t := range w.tasks {
		ids[i] = t.ID
	}
	w.closeTasks(allTasks, false)
	w.producer = nil
	return ids
}

// Stop makes the last commit and closes all tasks. It returns the error of the commit.
func (w *Worker) Stop(ctx context.Context) (err error) {
	if w.state != Failed {
		w.prepareToStop()
		err = w.commit(ctx)
	}
	w.closeTasks(allTasks, err == nil)
	return err
}

// Step gives each task a time slice, and then runs timers and commits if they are due. worked reports whether the worker
// should be stepped again at once. After an error the worker is Failed, and further steps return the same error.
func (w *Worker) Step(ctx context.Context) (worked bool, err error) {
	defer w.yield.Store(false)
	err = w.attempt(ctx, func() error {
		if !w.now.Before(w.sliceDeadline) {
			w.Yield()
		}
		worked = true // also after an error, which changes the tasks
		ran, err := w.runTasks()
		if err != nil {
			return err
		}
		w.now = w.cfg.Now()
		if ran {
			w.lastWorked = w.now
		}
		resumed, err := w.runDue(!ran)
		worked = ran || resumed || err != nil || slices.ContainsFunc(w.tasks, func(t *Task) bool { return w.runs(t) && (t.hasCalls() || t.timersDue()) })
		return err
	})
	return worked && err == nil && ctx.Err() == nil, err
}

// Punctuate runs the timers of the operators now, instead of within the next second. It handles errors as Step does.
func (w *Worker) Punctuate(ctx context.Context) error { return w.attempt(ctx, w.punctuate) }

// Commit commits now, instead of at NextCommit. It handles errors as Step does.
func (w *Worker) Commit(ctx context.Context) error {
	w.prepareToStop()
	return w.attempt(ctx, w.commitDue)
}

// BeginDrain returns the tasks to their last commit, from where they continue as if Config.Drain were set. Their stores
// stay open. It handles errors as Step does.
func (w *Worker) BeginDrain(ctx context.Context) error {
	w.draining = true
	return w.attempt(ctx, func() error {
		for _, t := range w.tasks {
			if t.phase != opening {
				t.Operators.BeginDrain()
			}
		}
		w.rewind()
		return nil
	})
}

// AtRest reports whether all tasks run, and are at rest after the end of their input. See [task.Task.AtRest].
func (w *Worker) AtRest() bool {
	return !slices.ContainsFunc(w.tasks, func(t *Task) bool { return t.phase != running || !t.Operators.AtRest() })
}

// EmitOpen makes the tasks of a sub-topology emit provisional results for their open windows, and commits. See
// [task.Task.EmitOpen] for results. The worker recovers from an error as in Step, but does not try again, so EmitOpen returns
// every error.
func (w *Worker) EmitOpen(ctx context.Context, sub int, results *task.Provisional) error {
	var failed error
	fatal := w.attempt(ctx, func() error {
		tasks := slices.DeleteFunc(slices.Clone(w.tasks), func(t *Task) bool { return t.ID.SubTopology != sub })
		for _, t := range tasks {
			if t.phase != running {
				failed = fmt.Errorf("task %s does not run yet", t.ID)
				return nil
			}
		}
		if failed = w.commit(ctx); failed != nil {
			return failed
		}
		for _, t := range tasks {
			if failed = t.blame(t.Operators.EmitOpen(results)); failed != nil {
				return failed
			}
		}
		failed = w.commitDue()
		return failed
	})
	return cmp.Or(fatal, failed, ctx.Err())
}

// attempt runs a part of the work and recovers from its error. It returns an error only if the worker has failed.
func (w *Worker) attempt(ctx context.Context, work func() error) error {
	if w.state == Failed || ctx.Err() != nil {
		return w.fatal
	}
	if err := w.Connect(ctx); err != nil {
		if ctx.Err() == nil {
			w.stop(err)
		}
		return w.fatal
	}
	w.ctx = ctx
	w.now = w.cfg.Now()
	w.began = w.now
	switch err := work(); {
	case err == nil:
	case ctx.Err() != nil:
		w.producer = nil // its transaction is incomplete
	default:
		w.recoverFrom(err)
	}
	return w.fatal
}

// runTasks runs the tasks one after the other, until all had a time slice or the worker has to yield.
func (w *Worker) runTasks() (worked bool, err error) {
	if err := w.checkSpace(); err != nil {
		return false, err
	}
	w.align()
	for range w.tasks {
		w.slicesRun++
		t := w.tasks[w.slicesRun%len(w.tasks)]
		if (t.phase == running && w.paused.Load()) || w.recoveries[t.ID].is(backingOff) {
			continue
		}
		did, err := w.timed(t, t.runSlice)
		if err != nil {
			return false, err
		}
		worked = worked || did
		if did && w.yield.Load() {
			break // the next step begins with the next task
		}
	}
	return worked, nil
}

// timed runs one time slice of a task. It measures the duration and blames the task for an error.
func (w *Worker) timed(t *Task, run func() (bool, error)) (worked bool, err error) {
	begin := w.cfg.Now()
	w.current.Store(t)
	worked, err = run()
	w.current.Store(nil)
	if worked {
		t.Busy += w.cfg.Now().Sub(begin)
	}
	return worked, t.blame(err)
}

// checkSpace returns an error if a task cannot continue because its stores have no space.
func (w *Worker) checkSpace() error {
	if w.cfg.Disk == nil {
		return nil
	}
	if full := w.cfg.Disk.Room(); full != nil {
		for _, t := range w.tasks {
			if t.phase != opening && t.onDisk() {
				return fmt.Errorf("task %s: %w", t.ID, full)
			}
		}
	}
	return nil
}

// runDue does what is due after the time slices, in which the tasks may have been idle. resumed reports whether a task can continue
// because of it.
func (w *Worker) runDue(idle bool) (resumed bool, err error) {
	if !w.now.Before(w.nextPunctuate) {
		if err := w.punctuate(); err != nil {
			return false, err
		}
	}
	if !w.now.Before(w.nextSample) {
		w.nextSample = w.now.Add(sampleInterval)
		w.eachRunning(w.cfg.Observer.Sample)
	}
	var isolated *Task
	for _, t := range w.tasks {
		r := w.recoveries[t.ID]
		rested := r != nil && !w.now.Before(r.resumeAt())
		if isolated == nil && rested && w.runs(t) && t.Operators.AtIsolated() {
			isolated = t
		}
		full := t.phase == running && t.Operators.Full()
		resumed = resumed || isolated != nil || r.canEndBackOff(w.now) || full
	}
	w.postpone()
	early := idle && w.dirty() && !w.now.Before(w.idleCommit())
	if w.now.Before(w.nextCommit) && !early && !resumed {
		return false, nil
	}
	if err := w.commitDue(); err != nil || isolated == nil {
		return resumed, err
	}
	return true, w.runIsolated(isolated)
}

// runs reports whether a task processes records and timers now.
func (w *Worker) runs(t *Task) bool {
	return t.phase == running && !w.paused.Load() && !w.recoveries[t.ID].is(backingOff)
}

func (w *Worker) eachRunning(f func(*Task)) {
	for _, t := range w.tasks {
		if t.phase == running {
			f(t)
		}
	}
}

func (w *Worker) punctuate() error {
	w.nextPunctuate = w.now.Add(punctuateInterval)
	defer w.current.Store(nil)
	for _, t := range w.tasks {
		if w.runs(t) {
			w.current.Store(t)
			if err := t.Operators.Punctuate(); err != nil {
				return t.blame(err)
			}
		}
	}
	return nil
}

// Idle returns the time at which the worker has something to do even if nothing arrives.
//
// It also sends the collected output, unless an early commit will. Sending would begin the transaction sooner, and while that is
// open, readers cannot see what other workers commit to the same partitions.
func (w *Worker) Idle() time.Time {
	if w.producer == nil || w.state == Failed {
		return w.cfg.Now().Add(punctuateInterval)
	}
	commit := w.idleCommit()
	if !w.cfg.ExactlyOnce || commit.Equal(w.nextCommit) {
		w.producer.Send()
	}
	until := w.nextPunctuate
	before := func(at time.Time) {
		if at.Before(until) {
			until = at
		}
	}
	if w.dirty() {
		before(commit)
	}
	for _, t := range w.tasks {
		if r := w.recoveries[t.ID]; r != nil {
			for _, resume := range []time.Time{r.ofTask.resume, r.ofRecord.resume} {
				if w.now.Before(resume) {
					before(resume)
				}
			}
		}
		if t.pauses {
			before(w.now.Add(alignPause))
		}
		if w.runs(t) {
			if ms, waits := t.Operators.WaitsUntil(); waits {
				before(time.UnixMilli(ms))
			}
			if ms, wakes := t.Operators.WakesAt(); wakes {
				before(time.UnixMilli(ms))
			}
		}
	}
	return until
}

// Recreated tells the worker that a topic was deleted and created again with this id. If a task uses the old topic, the
// worker reopens its tasks. A feed notices such a change itself, but a running task does not read its changelogs.
func (w *Worker) Recreated(topic string, id [16]byte) {
	if slices.ContainsFunc(w.tasks, func(t *Task) bool { return t.usesPredecessor(topic, id) }) {
		w.Reopen()
	}
}

func allTasks(*Task) bool { return true }

// closeTasks closes the matching tasks. committed reports whether the last commit has all of their changes.
func (w *Worker) closeTasks(matches func(*Task) bool, committed bool) {
	w.tasks = slices.DeleteFunc(w.tasks, func(t *Task) bool {
		if !matches(t) {
			return false
		}
		t.close(committed && w.state != Failed)
		return true
	})
}

// errInterrupted is the error of a commit that the worker does not begin, because its transaction must be aborted.
var errInterrupted = fmt.Errorf("%w: the worker was interrupted", client.ErrProducerFailed)
