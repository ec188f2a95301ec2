package cut

import (
	"errors"
	"fmt"
	"math"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// ErrMidExpiry is wrapped by the error of [Position.CheckSeamless] if the serving program has stopped before it had
// removed the rows that were already due.
var ErrMidExpiry = errors.New("rows were expiring at that moment")

// expiry says how far a task has removed a table's rows: none after reached, and all before next.
type expiry struct {
	reached, next int64
	// isOverdue is set if the task's time has passed next, as after a record that came out of order.
	isOverdue bool
}

func expiryOf(task checkpoint.Task, store string) expiry {
	e := expiry{reached: task.Closed.Of(store), next: task.Closed.Of(store + plan.IndexSuffix)}
	passed := task.LatestTurn.Time
	if task.LatestTurn.Rank == plan.LastRank { // a timer's turn is 1 ms before its deadline
		passed++
	}
	switch isUnreported := e.reached == plan.NoTime && task.Commits > 0; {
	case isUnreported:
		// An idle task can still have its checkpoint from Leat 0.1. Assume that another row is about to expire.
		e.next = passed + 1
	case e.next == plan.NoTime: // the table is empty
		e.next = math.MaxInt64
	}
	e.reached = max(e.reached, min(passed, e.next-1))
	e.isOverdue = passed >= e.next
	return e
}

// servedExpiry returns the serving program's position in each partition of a table, or nil if the table isn't pinned.
func (p *Position) servedExpiry(s *manifest.Store) (partitions []expiry) {
	pin, isPinned := p.pending.Expiring[s.Operator]
	if !isPinned {
		return nil
	}
	for i := range max(p.tasksOf(s), int(pin.Serving.Partitions)) {
		partitions = append(partitions, expiryOf(p.commits.OfTask(pin.Serving.Sources, i).Task, pin.Serving.Name))
	}
	return partitions
}

// pin limits a rebuilt task's bounds to the serving task's position. A serving task may not commit while none of its rows
// are due. So in the end, rows that only the new program has may also expire up to the cut's watermark.
func (e expiry) pin(b plan.Bounds) plan.Bounds {
	until := e.reached
	if b.Finish {
		until = max(until, b.Watermark)
	}
	b.Pinned = true
	b.Closed = min(until, e.next-1)
	return b
}

// checkExpiry returns an error if adopting the rebuild would lose or repeat the expiry of one of a table's rows.
func (p *Position) checkExpiry(s *manifest.Store) error {
	pin := p.pending.Expiring[s.Operator]
	if !pin.MustMatch {
		return nil
	}
	own := commitsIn(p.rebuilt, s.Sources)
	for i, served := range p.servedExpiry(s) {
		task := own.OfTask(s.Sources, i).Task
		isAhead := task.Closed.Of(s.Name) >= served.next && expiryOf(task, s.Name).next > served.next
		switch {
		case served.reached >= served.next, isAhead && served.isOverdue:
			return fmt.Errorf("%w (%w)", stoppedEarly(pin.Serving.Name), ErrMidExpiry)
		case isAhead:
			return stoppedEarly(pin.Serving.Name)
		}
	}
	return nil
}
