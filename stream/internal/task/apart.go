package task

import (
	"errors"
	"sort"

	"github.com/leatlog/leat/internal/app/plan"
)

// Record identifies a record of a task.
type Record struct {
	// Source is the index of its source.
	Source int
	Offset int64
}

// apart is a record that runs alone because it has failed. The owner first commits everything before it, so that no
// other record runs again if it fails once more.
type apart struct {
	set      bool
	record   Record
	attempts int  // number of failures
	reached  bool // it is the next record
	running  bool
}

// stops reports whether the next record of a queue is the one that runs alone.
func (a *apart) stops(source int, q *queue) bool {
	if !a.set || source != a.record.Source {
		return false
	}
	a.reached = q.records[q.at].Offset == a.record.Offset
	if q.records[q.at].Offset > a.record.Offset {
		*a = apart{} // it is not in the log any more
	}
	return a.reached
}

// bound returns the number of records of a queue, at most limit, before the one that runs alone.
func (a *apart) bound(source int, q *queue, limit int) int {
	if !a.set || source != a.record.Source {
		return limit
	}
	return sort.Search(limit, func(n int) bool { return q.records[q.at+n].Offset >= a.record.Offset })
}

// RunApart makes Process stop before a record. failed is the number of its failures.
func (t *Task) RunApart(r Record, failed int) {
	t.apart = apart{set: true, record: r, attempts: failed}
}

// RunAgain sets the number of failures since the last commit that belong to no single record. See [plan.Context] Attempts.
func (t *Task) RunAgain(failed int) { t.again = failed }

// WaitsForApart reports whether the record of RunApart has not run yet.
func (t *Task) WaitsForApart() bool { return t.apart.set }

// AtApart reports whether the record of RunApart is the next one.
func (t *Task) AtApart() bool { return t.apart.reached }

// ProcessApart processes the record of RunApart. Commit before and after it, so that no other record runs again if one
// of them fails.
func (t *Task) ProcessApart() error {
	source := t.apart.record.Source
	q := &t.queues[source]
	t.apart.running = true
	_, err := t.run(source, q.records[q.at:q.at+1])
	if err == nil {
		t.apart = apart{}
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
