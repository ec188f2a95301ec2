package stream

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/task"
)

// OperatorError says which operator failed, on which record, and why. [TaskFailure] and the errors
// that Config.OnError receives wrap it. Find it with [errors.As].
type OperatorError = plan.OperatorError

// UnreadableError says which offsets of a partition are skipped because a batch of records is
// damaged. Config.OnError receives it. Find it with [errors.As].
type UnreadableError = client.UnreadableError

// TaskFailure describes a failed task for Config.RestartTask.
type TaskFailure struct {
	Task plan.TaskID
	// Err is the cause. It wraps an [*OperatorError] if an operator has failed.
	Err error
	// Count is the number of consecutive failures, including this one.
	Count int
	// For is the time since the first of these failures.
	For time.Duration
}

// RestartFor returns a value for Config.RestartTask that restarts a task until it has failed for this time. With 0, the
// App ends at the first failure.
func RestartFor(d time.Duration) func(TaskFailure) bool {
	return func(f TaskFailure) bool { return f.For < d }
}

const (
	// firstPause is the pause before the first restart of a failed task. The pause doubles each time, up to longestPause.
	firstPause   = 100 * time.Millisecond
	longestPause = 10 * time.Second
	// calm is the time without a failure after which the next failure of a task counts as the first one.
	calm = 20 * time.Second
	// carefulFor is the time for which a task checks each result after it has found the record that made a flush fail.
	carefulFor = 30 * time.Second
)

// recovery is what a worker remembers of a failed task until the task has recovered. It makes decisions and has no side effects.
type recovery struct {
	// ofRecord counts the failures of one record, if known is true. ofTask counts other failures, for example behind a
	// store. They are counted separately, because a task can alternate between both and each policy must still come to
	// its end.
	ofRecord, ofTask failures
	known            bool
	record           task.Record
	// careful is the time until which the operators check each result, or zero.
	careful time.Time
}

// failures counts consecutive failures of one kind.
type failures struct {
	// attempts is the number of all failures. stops counts those that no operator policy retries, and first is the time
	// of the first of these.
	attempts, stops int
	first           time.Time
	// resume is the time at which the record or the task runs again. If held is true, the task also waits for a commit
	// of the other tasks: another failure would discard what they have done.
	resume time.Time
	held   bool
	// behind is the position of the task after all records that have failed.
	behind int64
}

// fail records a failure and returns the pause before the record or the task runs again. It returns false if the App should end.
// again is Config.RestartTask. jitter is between 0 and 1.
func (c *recovery) fail(id plan.TaskID, err error, record task.Record, known bool, now time.Time, jitter float64, again func(TaskFailure) bool) (time.Duration, bool) {
	f := &c.ofTask
	switch {
	case known:
		f = &c.ofRecord
		if !c.known || record != c.record {
			c.known, c.record, *f = true, record, failures{}
		}
	case now.Sub(f.resume) > calm:
		*f = failures{}
	}
	f.attempts++
	var failed *plan.OperatorError
	pause := firstPause
	if errors.As(err, &failed) && failed.RetryAfter > 0 {
		pause = failed.RetryAfter
	} else {
		if f.stops == 0 {
			f.first = now
		}
		f.stops++
		if !again(TaskFailure{Task: id, Err: err, Count: f.stops, For: now.Sub(f.first)}) {
			return 0, false
		}
		for range min(f.stops-1, 10) {
			pause = min(2*pause, longestPause)
		}
	}
	pause += time.Duration(jitter * float64(pause) / 4)
	f.resume, f.held = now.Add(pause), !known
	return pause, true
}

// waits reports whether the whole task waits.
func (c *recovery) waits(now time.Time) bool {
	return c != nil && (c.ofTask.held || now.Before(c.ofTask.resume))
}

// due reports whether a waiting task can continue after a commit.
func (c *recovery) due(now time.Time) bool { return c.ofTask.held && !now.Before(c.ofTask.resume) }

// next returns the time at which the task, or its failed record, runs again.
func (c *recovery) next() time.Time {
	if c.ofTask.resume.After(c.ofRecord.resume) {
		return c.ofTask.resume
	}
	return c.ofRecord.resume
}

// processed is called when the failed record was processed.
func (c *recovery) processed() { c.known, c.ofRecord = false, failures{} }

// committed is called after a commit up to a position of the task. The task has recovered if the position is after all failures.
func (c *recovery) committed(position int64, now time.Time) {
	if position >= c.ofTask.behind && !c.waits(now) {
		c.ofTask.attempts, c.ofTask.behind = 0, 0
	}
}

// over reports whether the recovery can be forgotten.
func (c *recovery) over(now time.Time) bool {
	return !c.known && c.careful.IsZero() && now.Sub(c.ofTask.resume) > calm
}

// recovery returns the recovery of a task and creates it if necessary.
func (w *worker) recovery(id plan.TaskID) *recovery {
	c := w.recoveries[id]
	if c == nil {
		c = &recovery{}
		w.recoveries[id] = c
	}
	return c
}

// taskFailed handles an error of a task. All tasks of the worker return to their last commit, because they share a
// transaction. The failed task then waits.
func (w *worker) taskFailed(r *running, err error) {
	c := w.recovery(r.id)
	if errors.Is(err, plan.ErrUnattributed) && c.careful.IsZero() {
		w.log.Info().Err(err).Stringer("task", r.id).Msg("processing the records since the last commit again to find the one that failed")
		c.careful = w.now.Add(carefulFor)
		w.rewind()
		return
	}
	record, known := r.task.Blame(err)
	pause, again := c.fail(r.id, err, record, known, w.now, rand.Float64(), w.app.cfg.RestartTask)
	w.app.metrics.failures.WithLabelValues(r.id.String()).Inc()
	var lost *LostRecordsError
	if !again || errors.As(err, &lost) { // what is lost does not come back
		w.app.fail(err)
		w.closeTasks(func(*running) bool { return true }, false)
		return
	}
	attempts := c.ofTask.attempts
	if known {
		attempts = c.ofRecord.attempts
	}
	w.log.Warn().Err(err).Stringer("task", r.id).Int("attempt", attempts).Dur("pause_ms", pause).
		Msg("a task has failed; it continues at its last commit after a pause")
	w.app.status.report(err)
	w.app.queries.Load().failing(r.id, &FailureHealth{Error: err.Error(), Attempts: attempts, RetryAt: c.next()})
	if r.phase != phaseRunning {
		w.openAgain(r)
		return
	}
	if !known {
		c.ofTask.behind = max(c.ofTask.behind, r.position())
	}
	w.rewind()
}

// refused handles a batch that the cluster has refused because of one record. The policy of an operator must apply to that record
// alone. The new producer knows the present limits of the topic and finds the record by them. If the cluster refuses another
// batch, the worker sends records one by one for a while, which is slow. refused returns false if that did not help.
func (w *worker) refused(e *client.RefusedError) bool {
	careful := !slices.ContainsFunc(w.tasks, func(r *running) bool { return !w.isCareful(r.id) })
	if careful && w.alone[e.Topic] {
		return false
	}
	w.log.Info().Err(e).Msg("processing the records since the last commit again to find the one that failed")
	_, again := w.alone[e.Topic]
	w.alone[e.Topic] = again && careful
	for _, r := range w.tasks {
		w.recovery(r.id).careful = w.now.Add(carefulFor)
	}
	w.rewind()
	return true
}

// openAgain reopens a task that has failed before it ran. A restore must not continue after records that it could not read.
func (w *worker) openAgain(r *running) {
	w.closeTasks(func(other *running) bool { return other == r }, false)
	w.app.status.addRestoring(1)
	w.open([]plan.TaskID{r.id})
}

// rewind returns all running tasks to their last commit, with a new producer. The stores stay open, except if the last
// commit is not known, or without transactions, where the changelogs contain the discarded changes.
func (w *worker) rewind() {
	if w.ending || w.app.cfg.Guarantee != ExactlyOnce {
		w.restart()
		return
	}
	if !w.renewProducer() {
		return
	}
	for _, r := range w.tasks {
		r.changelogs = w.changelogs(r.id)
		switch r.phase {
		case phaseOpening:
			continue // it gets its outputs later
		case phaseRestoring:
			r.task.WriteTo(w.outputs(r))
			continue
		}
		if err := r.rewind(); err != nil {
			w.log.Warn().Err(err).Stringer("task", r.id).Msg("a task cannot return to its last commit; opening the tasks again")
			w.restart()
			return
		}
	}
}

// rewind returns a task to its last commit.
func (r *running) rewind() error {
	w := r.worker
	for i := range r.sources {
		w.remove(&r.sources[i].feed)
		r.sources[i].feed = feed{partition: r.sources[i].partition}
	}
	// The inbox still has records that were fetched before. They would be processed twice.
	w.take()
	r.logged = false
	r.discardCalls()
	r.observe()
	clear(r.counted.caches) // the new operators count from zero
	if err := r.task.Rewind(w.outputs(r), w.isCareful(r.id)); err != nil {
		return err
	}
	r.resumeApart()
	r.follow()
	return nil
}

// position returns a number that grows with each record of the task.
func (r *running) position() (sum int64) {
	for i := range r.sources {
		if r.task.Reads(i) {
			sum += r.task.Position(i)
		}
	}
	return sum
}

// resumeApart tells the task to run the failed record alone.
func (r *running) resumeApart() {
	c := r.worker.recoveries[r.id]
	if c == nil {
		return
	}
	r.task.RunAgain(c.ofTask.attempts)
	if c.known {
		r.task.RunApart(c.record, c.ofRecord.attempts)
	}
}

func (w *worker) isCareful(id plan.TaskID) bool {
	c := w.recoveries[id]
	return c != nil && !c.careful.IsZero()
}

// apartDue returns a task whose next record has to run alone now, nil if there is none.
func (w *worker) apartDue() *running {
	for _, r := range w.tasks {
		if r.phase == phaseRunning && r.task.AtApart() && !w.now.Before(w.recovery(r.id).next()) {
			return r
		}
	}
	return nil
}

// runApart runs that record and commits it.
func (w *worker) runApart(r *running) error {
	w.failing = r
	w.clock.begin(r, time.Now())
	err := r.task.ProcessApart()
	w.clock.end()
	if err != nil {
		return err
	}
	w.failing = nil
	err, interrupted := w.commitNow()
	if err != nil || interrupted {
		return err
	}
	w.log.Info().Stringer("task", r.id).Msg("processed the record that had failed")
	w.recovery(r.id).processed()
	w.app.queries.Load().failing(r.id, nil)
	return nil
}

// settleDown forgets old failures. A careful task returns to normal only when everything is committed, so that it
// repeats nothing.
func (w *worker) settleDown() {
	for id, c := range w.recoveries {
		if c.due(w.now) {
			c.ofTask.held = false
		}
		i := slices.IndexFunc(w.tasks, func(r *running) bool { return r.id == id && r.phase == phaseRunning })
		if i >= 0 && c.known && !w.tasks[i].task.WaitsForApart() {
			c.processed() // the record is not in the log any more
		}
		if !c.careful.IsZero() && w.now.After(c.careful) && !c.known {
			c.careful = time.Time{}
			if i >= 0 {
				if err := w.tasks[i].rewind(); err != nil {
					w.failing = w.tasks[i]
					w.recoverFrom(err)
					return
				}
			}
		}
		if c.over(w.now) {
			w.forget(id)
			w.app.queries.Load().failing(id, nil)
		}
	}
}

// forget removes the recovery of a task that has left or recovered.
func (w *worker) forget(id plan.TaskID) {
	delete(w.recoveries, id)
	if len(w.recoveries) == 0 {
		clear(w.alone)
	}
}

// turnClock holds the task that a worker runs, and since when. Other goroutines read it.
type turnClock struct {
	since atomic.Int64 // in nanoseconds since the epoch; 0 for none
	task  atomic.Pointer[running]
}

func (c *turnClock) begin(r *running, at time.Time) {
	c.task.Store(r)
	c.since.Store(at.UnixNano())
}

func (c *turnClock) end() { c.since.Store(0) }

// stuckAfter is the duration of a turn after which it is reported. A turn normally ends with the record that runs when a
// commit is due.
const stuckAfter = 30 * time.Second

// reportStuck reports user functions that do not return, which block their worker. told has the last report for each worker.
func (a *App) reportStuck(told map[*worker]int64) {
	for _, w := range a.workers {
		since, r := w.clock.since.Load(), w.clock.task.Load()
		took := time.Since(time.Unix(0, since))
		if since == 0 || since == told[w] || took < stuckAfter {
			continue
		}
		told[w] = since
		var inputs []string
		for i := range r.sources {
			inputs = append(inputs, r.sources[i].partition.String())
		}
		err := fmt.Errorf("task %s has been busy with one record of %s for %v: a function does not return: set timeouts for the calls that it makes",
			r.id, strings.Join(inputs, " or "), took.Round(time.Second))
		a.log.Error().Err(err).Msg("a worker is stuck")
		a.status.report(err)
	}
}

// slowRecord is a record that took a long time.
type slowRecord struct {
	task *running
	err  error
}

// noteSlow reports a record that has delayed a commit for more than half of the transaction timeout.
func (w *worker) noteSlow(r *running) {
	took := time.Since(w.interruptAt)
	if took < w.app.cfg.TransactionTimeout/2 {
		return
	}
	last, ok := r.task.Last()
	if !ok {
		return
	}
	p := r.sources[last.Source].partition
	err := &plan.OperatorError{
		Operator: r.sub.Sources[last.Source].Operator, Topic: p.Topic, Partition: p.Partition, Offset: last.Offset,
		Err: fmt.Errorf("the functions behind this source took %v for one record: set timeouts for their calls and use Retry, or raise Config.TransactionTimeout, which is %v",
			took.Round(time.Millisecond), w.app.cfg.TransactionTimeout),
	}
	w.slow = &slowRecord{r, err}
	w.log.Warn().Err(err).Stringer("task", r.id).Msg("a record has delayed the commit")
	w.app.status.report(err)
}
