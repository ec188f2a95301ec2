package task

import (
	"errors"
	"sort"

	"github.com/leatlog/leat/internal/engine/plan"
)

// Record identifies a record of a task.
type Record struct {
	// Source is the index of its source.
	Source int
	Offset int64
}

// isolated is a record that runs alone because it has failed. The owner first commits everything before it, so that no
// other record runs again if it fails once more.
type isolated struct {
	set      bool
	record   Record
	attempts int  // number of failures
	reached  bool // it is the next record
	running  bool
}

// stops reports whether the next record of a queue is the one that runs alone.
func (a *isolated) stops(source int, q *queue) bool {
	if !a.set || source != a.record.Source {
		return false
	}
	a.reached = q.head()[0].Offset == a.record.Offset
	if q.position() > a.record.Offset {
		*a = isolated{} // it is not in the log any more
	}
	return a.reached
}

// bound returns the next records of a source without the one that runs alone, unless that is the first.
func (a *isolated) bound(source int, records []plan.Record) []plan.Record {
	if !a.set || source != a.record.Source {
		return records
	}
	return records[:max(1, sort.Search(len(records), func(n int) bool { return records[n].Offset >= a.record.Offset }))]
}

// Isolate makes Process stop before a record. failed is the number of its failures.
func (t *Task) Isolate(r Record, failed int) {
	t.isolated = isolated{set: true, record: r, attempts: failed}
}

// RunAgain sets the number of failures since the last commit that belong to no single record. See [plan.Context] Attempts.
func (t *Task) RunAgain(failed int) { t.again = failed }

// FailedAtIdleness reports whether the last error came from work that was due because a partition had become idle. A task finds that
// out anew after Rewind, and can commit meanwhile. So a commit at the same offsets does not show that it has got past the failure.
func (t *Task) FailedAtIdleness() bool { return t.passingIdle }

// Isolates reports whether the record of Isolate has not run yet.
func (t *Task) Isolates() bool { return t.isolated.set }

// AtIsolated reports whether the record of Isolate is the next one.
func (t *Task) AtIsolated() bool { return t.isolated.reached }

// ProcessIsolated processes the record of Isolate. Commit before and after it, so that no other record runs again if one
// of them fails. If the timers before the record have used up the turn, Isolates still reports true.
func (t *Task) ProcessIsolated() error {
	before := t.records
	t.isolated.running = true
	err := t.run(t.isolated.record.Source, 1)
	if t.isolated.running = false; err == nil && t.records > before {
		t.isolated = isolated{}
	}
	return err
}

// Last returns the last processed record. It returns false if there was none since the last Rewind.
func (t *Task) Last() (Record, bool) { return t.last, t.last.Offset >= 0 }

// Blame returns the record that caused an error of the task. It returns false if the error belongs to no single record.
func (t *Task) Blame(err error) (Record, bool) {
	var failed *plan.OperatorError
	if !errors.As(err, &failed) || failed.Offset < 0 {
		return Record{}, false
	}
	for i := range t.queues {
		if t.queues[i].topic == failed.Topic {
			return Record{Source: i, Offset: failed.Offset}, true
		}
	}
	return Record{}, false
}
