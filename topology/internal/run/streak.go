package run

import (
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
)

// A policy that drops records is meant for the occasional bad one. If a service is down or a format has changed,
// every record fails, and the app would look healthy while it drops them all. So each operator counts its consecutive
// failures.
//
// Counting successes would add a cost to every record. Instead, we derive them from the outlets' existing counters: a
// streak has ended if the operator received more records than it failed on.

// streak tracks an operator's consecutive failures within one Instance.
type streak struct {
	// Streak is owned by the task, because each retry creates a new Instance.
	*plan.Streak
	// failed counts the errors in this Instance. succeeded is the success count as of the last update.
	failed, succeeded uint64
	// entered counts the redriven records that were passed directly to the operator. The upstream outlets' counters miss
	// them.
	entered uint64
	// byOutput means that successes are counted at the operator's output. It is set for sources, and for operators that
	// can fail long after receiving a record.
	byOutput bool
}

// streakOf returns a node's streak, creating it on the first call.
func streakOf(ctx plan.Context, n *node, isSource bool) *streak {
	if n.streak == nil {
		n.streak = &streak{Streak: ctx.Streak(n.Name), byOutput: isSource || n.Holds == prop.HoldsCalls || n.Holds == prop.HoldsUnmatched}
	}
	return n.streak
}

// update ends the streak if a record has succeeded since the last call.
func (s *streak) update(task nodes, id int) {
	all := task.tally()
	succeeded := all.sentBy(id)
	if !s.byOutput {
		succeeded = max(all.receivedBy(id)+s.entered, s.failed) - s.failed // timers and flushes can fail too, so avoid an underflow
	}
	if succeeded > s.succeeded {
		s.Length = 0
	}
	s.succeeded = succeeded
}

// endStreaks ends the streaks of the operators that have had a success since their last failure.
func endStreaks(all nodes) {
	for _, n := range all.ordered {
		if n.streak != nil && n.streak.Length > 0 {
			n.streak.update(all, n.ID)
		}
	}
}
