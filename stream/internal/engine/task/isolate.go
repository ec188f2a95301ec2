package task

import (
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/plan"
)

// Record identifies one of a task's input records.
type Record struct {
	// Source is the index of the record's source.
	Source int
	Offset int64
}

// failures is the state with which the owner finds a failing record and retries it alone. Rewind clears it.
type failures struct {
	// isolating is set while the task is reprocessing records to find the one that failed.
	isolating bool
	// isolated is the record given to Isolate until that record has run, and otherwise nil.
	isolated *isolatedRecord
	// ofTask counts the failures since the last commit that belong to no single record.
	ofTask int
	// last is the last processed record. It is valid if hasLast is set.
	last    Record
	hasLast bool
}

// isolatedRecord is a record that runs in its own transaction because it has failed. If it fails again, no other record
// has to be repeated.
type isolatedRecord struct {
	Record
	attempts int
	isNext   bool
	running  bool
}

func (f *failures) noteProcessed(r Record) {
	f.last = r
	f.hasLast = true
}

// stopBefore reports whether the merge has chosen the isolated record. chosen can be nil.
func (f *failures) stopBefore(chosen *source) bool {
	r := f.isolated
	if r == nil {
		return false
	}
	r.isNext = false
	if chosen == nil || chosen.index != r.Source {
		return false
	}
	if chosen.input.position() > r.Offset { // retention or compaction has removed the record
		f.isolated = nil
		return false
	}
	r.isNext = chosen.input.head(1)[0].Offset == r.Offset
	return r.isNext
}

// postponeIsolated is called if the task can't run its next record yet, so that the owner goes back to calling Process.
func (f *failures) postponeIsolated() {
	if f.isolated != nil {
		f.isolated.isNext = false
	}
}

// cutBeforeIsolated ends a batch before the isolated record. The batch keeps at least its head.
func (f *failures) cutBeforeIsolated(s *source, batch []plan.Record) []plan.Record {
	if f.isolated == nil || f.isolated.Source != s.index {
		return batch
	}
	return batch[:max(1, len(recordsBefore(batch, f.isolated.Offset)))]
}

// attemptsOfRunning returns how often the record that is being processed has failed before.
func (f *failures) attemptsOfRunning() int {
	if f.isolated == nil || !f.isolated.running {
		return 0
	}
	return f.isolated.attempts
}

// Isolate makes Process stop before a record that has failed the given number of times.
func (t *Task) Isolate(r Record, failed int) {
	t.failures.isolated = &isolatedRecord{Record: r, attempts: failed}
}

// Isolates reports whether the record given to Isolate has yet to run.
func (t *Task) Isolates() bool { return t.failures.isolated != nil }

// AtIsolated reports whether the record given to Isolate is the next one.
func (t *Task) AtIsolated() bool { return t.Isolates() && t.failures.isolated.isNext }

// ProcessIsolated processes the isolated record, once AtIsolated reports true. Commit before and after it. If the task
// is interrupted while it fires the timers that precede the record, Isolates still reports true afterwards.
func (t *Task) ProcessIsolated() error {
	r := t.failures.isolated
	before := t.records
	r.running = true
	err := t.run(t.sources[r.Source], 1)
	r.running = false
	if err == nil && t.records > before {
		t.failures.isolated = nil
		t.sources[r.Source].withdrawUnreadable()
	}
	return err
}

// RunAgain sets the number of failures since the last commit that belong to no single record, see
// [plan.Context.Attempts].
func (t *Task) RunAgain(failed int) { t.failures.ofTask = failed }

// FailedAtIdleness reports whether the last error came from work that an offset snapshot had made due, such as closing
// windows after a partition became idle. After Rewind, the task can commit before it attempts that work again. So such
// a commit doesn't show that the failure is over.
func (t *Task) FailedAtIdleness() bool { return t.snapshots.punctuationFailed }

// Last returns the last processed record. It returns false if there was none since the last Rewind.
func (t *Task) Last() (Record, bool) { return t.failures.last, t.failures.hasLast }

// Blame returns the record that caused one of the task's errors. It returns false if no single record did.
func (t *Task) Blame(err error) (Record, bool) {
	var failed *plan.OperatorError
	if !errors.As(err, &failed) || failed.Offset < 0 {
		return Record{}, false
	}
	for _, s := range t.sources {
		if s.topic == failed.Topic {
			return Record{Source: s.index, Offset: failed.Offset}, true
		}
	}
	return Record{}, false
}

// recoverTo turns a panic into an error. Defer it.
func (t *Task) recoverTo(err *error) {
	value := recover()
	if value == nil {
		return
	}
	*err = t.wrap(plan.Recovered(value))
	if !t.failures.isolating {
		*err = fmt.Errorf("%w (%w)", *err, plan.ErrUnattributed)
	}
}
