package worker

import (
	"errors"
	"fmt"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/task"
	"github.com/leatlog/leat/stream/report"
)

// restartBackoff gives the pauses between the restarts of a failed task.
var restartBackoff = pause.Backoff{First: 100 * time.Millisecond, Longest: 10 * time.Second}

// calm is how long a task must run without failing before its failure count is reset.
const calm = 20 * time.Second

// taskState is a failed task's recovery state. The package comment describes the states.
type taskState string

const (
	healthy    taskState = "-"
	isolating  taskState = "isolating"
	backingOff taskState = "backing off"
)

// recovery tracks a failed task's retries. It survives when the task is reopened.
type recovery struct {
	state taskState
	// record is the record to isolate, or nil. A task that backs off meanwhile returns to isolating afterwards.
	record *task.Record
	// ofRecord counts the isolated record's failures. ofTask counts the failures that can't be attributed to a record.
	ofRecord, ofTask failures
	// furthest is the highest position at which an ofTask failure occurred. The attempts are reset once the task commits
	// that far.
	furthest int64
}

// failures counts consecutive failures of one kind.
type failures struct {
	// attempts counts all failures. stops counts only the failures that no operator policy retries, and first is when the
	// earliest of those occurred.
	attempts, stops int
	first           time.Time
	// resume is the end of the pause.
	resume time.Time
	// outdated is set if the last failure was a [plan.ErrOutdated].
	outdated bool
	// logged is the last error that was logged as a warning. Attempts that fail in the same way don't repeat it.
	logged string
}

// is reports whether the task is in a state. r can be nil.
func (r *recovery) is(s taskState) bool { return r != nil && r.state == s }

// fail moves the task to a new state, and returns the counter to which the failure should be added.
func (r *recovery) fail(to taskState, record *task.Record, now time.Time) *failures {
	r.state = to
	if to == isolating {
		if r.record == nil || *r.record != *record {
			r.record = record
			r.ofRecord = failures{}
		}
		return &r.ofRecord
	}
	if now.Sub(r.ofTask.resume) > calm {
		r.ofTask = failures{}
	}
	return &r.ofTask
}

// add counts a failure and returns the pause before the next attempt. It returns false if the restart policy gives
// up. jitter is between 0 and 1.
func (f *failures) add(id plan.TaskID, err error, now time.Time, jitter float64, restart func(report.TaskFailure) bool) (time.Duration, bool) {
	f.attempts++
	f.outdated = errors.Is(err, plan.ErrOutdated)
	var wait time.Duration
	if failed, ok := errors.AsType[*plan.OperatorError](err); ok && failed.RetryAfter > 0 {
		wait = failed.RetryAfter
	} else {
		if f.stops == 0 {
			f.first = now
		}
		f.stops++
		if !restart(report.TaskFailure{Task: id, Err: err, Count: f.stops, For: now.Sub(f.first)}) {
			return 0, false
		}
		wait = restartBackoff.After(f.stops)
	}
	wait = pause.Spread(wait, jitter)
	f.resume = now.Add(wait)
	return wait, true
}

// resumeAt returns the time at which all pauses are over.
func (r *recovery) resumeAt() time.Time { return pause.Later(r.ofTask.resume, r.ofRecord.resume) }

// canEndBackOff reports whether the task's pause is over, so that it can resume once the other tasks have committed.
// r may be nil.
func (r *recovery) canEndBackOff(now time.Time) bool {
	return r.is(backingOff) && !now.Before(r.ofTask.resume)
}

// processed is called when the isolated record is committed.
func (r *recovery) processed() {
	r.record = nil
	r.ofRecord = failures{}
	if r.state == isolating {
		r.state = healthy
	}
}

// committed is called after the task has committed up to a position, and resets the attempts if the task has made progress.
// A commit just before an isolated record doesn't count, because the timers that precede the record have yet to fire.
func (r *recovery) committed(position int64) {
	madeProgress := (position > r.furthest && r.state != backingOff) || (position == r.furthest && r.state == healthy)
	if madeProgress {
		r.ofTask.attempts = 0
		r.furthest = 0
	}
}

// settle is called after each commit of the worker. It reports whether the recovery can be forgotten.
func (r *recovery) settle(now time.Time) bool {
	if r.canEndBackOff(now) {
		r.state = healthy
		if r.record != nil {
			r.state = isolating
		}
	}
	return r.state == healthy && now.Sub(r.ofTask.resume) > calm
}

// taskFailed records a task's failure and moves the task to a recovery state. It reports whether the task may retry.
func (w *Worker) taskFailed(f *failure, to taskState) bool {
	t := f.task
	r := w.recoveries[t.ID]
	if r == nil {
		r = &recovery{}
		w.recoveries[t.ID] = r
	}
	count := r.fail(to, f.record, w.now)
	pause, again := count.add(t.ID, f.err, w.now, w.host.Jitter(), w.cfg.RestartTask)
	if !again {
		w.cfg.Observer.Failed(t.ID, f.err, count.attempts, time.Time{})
		return false
	}
	if to == backingOff && t.phase == running {
		r.furthest = max(r.furthest, t.position())
		if t.Operators.FailedAtIdleness() {
			r.furthest = max(r.furthest, t.position()+1)
		}
	}
	level := zerolog.DebugLevel
	if text := f.err.Error(); text != count.logged {
		count.logged = text
		level = zerolog.WarnLevel
	}
	w.log.WithLevel(level).Err(f.err).Stringer("task", t.ID).Int("attempt", count.attempts).Stringer("pause", pause.Round(time.Millisecond)).
		Msg("a task has failed; it will resume from its last commit after a pause")
	w.cfg.Observer.Report(f.err)
	w.cfg.Observer.Failed(t.ID, f.err, count.attempts, r.resumeAt())
	return true
}

// runIsolated retries the failed record on its own, and commits.
func (w *Worker) runIsolated(t *Task) error {
	if _, err := w.timed(t, func() (bool, error) { return true, t.Operators.ProcessIsolated() }); err != nil {
		return err
	}
	if err := w.commit(w.ctx); err != nil || t.Operators.Isolates() {
		return err
	}
	w.log.Info().Stringer("task", t.ID).Msg("processed the record that had failed")
	w.recoveries[t.ID].processed()
	w.cfg.Observer.Recovered(t.ID)
	return w.settle()
}

// forget discards a task's recovery state once the task has recovered or left the worker.
func (w *Worker) forget(id plan.TaskID) {
	delete(w.recoveries, id)
	w.cfg.Observer.Recovered(id)
}

// noteSlow reports a record that has delayed the commit for more than half of the transaction timeout.
func (w *Worker) noteSlow(t *Task) {
	took := w.overdue()
	last, ok := t.Operators.Last()
	if took < w.cfg.TransactionTimeout/2 || !ok {
		return
	}
	p := t.Sources[last.Source]
	err := &plan.OperatorError{
		Operator: t.Sub.Sources[last.Source].Operator, Topic: p.Topic, Partition: p.Partition, Offset: last.Offset,
		Err: fmt.Errorf("the functions downstream of this source took %v for one record: "+
			"set timeouts for their calls and use Retry, or raise Config.TransactionTimeout, which is %v",
			took.Round(time.Millisecond), w.cfg.TransactionTimeout),
	}
	w.slow = &failure{err: err, task: t, record: &last}
	w.log.Warn().Err(err).Stringer("task", t.ID).Msg("a record has delayed the commit")
	w.cfg.Observer.Report(err)
}
