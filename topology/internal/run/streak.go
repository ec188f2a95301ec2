package run

import (
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
)

// A policy that drops records is meant for the occasional bad one. If a service is down or a format has changed, every record
// fails, and the app would look healthy while it drops them all. So an operator counts its consecutive failures.
//
// Successes are not counted separately, because that would cost time for each record. The outlets count records anyway. A streak
// has ended if the operator has got more records than have failed in it.

// streak is what an instance knows about the consecutive failures of an operator.
type streak struct {
	// Streak belongs to the task, which replaces the instance for each retry.
	*plan.Streak
	// failed counts the errors in this instance. succeeded is the result of successes at the last one.
	failed, succeeded uint64
	// entered counts the dead letters that were passed directly to the operator, and not by an outlet.
	entered uint64
	// byOutput is set if the operator has no input in the task, or fails long after it has got a record.
	byOutput bool
}

// streakOf returns the streak of a node. It begins to count its failures at the first call.
func streakOf(ctx plan.Context, n *node, isSource bool) *streak {
	if n.streak == nil {
		n.streak = &streak{Streak: new(plan.Streak), byOutput: isSource || n.Holds == prop.HoldsCalls || n.Holds == prop.HoldsUnmatched}
		if ctx, ok := ctx.(plan.StreakContext); ok {
			n.streak.Streak = ctx.Streak(n.Name)
		}
	}
	return n.streak
}

// update ends the streak if a record has succeeded since the last call.
func (s *streak) update(all nodes, id int) {
	succeeded := all.sentBy(id)
	if !s.byOutput {
		succeeded = max(all.receivedBy(id)+s.entered, s.failed) - s.failed // timers and flushes fail without a record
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
