package run

import "github.com/leatlog/leat/internal/app/plan"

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

// trackStreak begins to count the failures of an operator.
func (i *Instance) trackStreak(node int, operator string, byOutput bool) *streak {
	s := &streak{Streak: new(plan.Streak), byOutput: byOutput}
	if ctx, ok := i.Ctx.(plan.StreakContext); ok {
		s.Streak = ctx.Streak(operator)
	}
	i.streaks[node] = s
	return s
}

// sentBy returns the number of records that the readers of a node have got from it.
func (i *Instance) sentBy(node int) (n uint64) {
	p := i.probes[node]
	if p == nil { // it runs in another sub-topology
		return 0
	}
	if p.outlet != nil {
		n = p.outlet.total()
	}
	if p.forwards {
		n += i.receivedBy(node)
	}
	return n
}

func (i *Instance) receivedBy(node int) (n uint64) {
	for _, from := range i.Graph.Nodes[node].Flows() {
		n += i.sentBy(from)
	}
	return n
}

// update ends the streak if a record has succeeded since the last call.
func (s *streak) update(i *Instance, node int) {
	succeeded := i.sentBy(node)
	if !s.byOutput {
		succeeded = max(i.receivedBy(node)+s.entered, s.failed) - s.failed // timers and flushes fail without a record
	}
	if succeeded > s.succeeded {
		s.Length = 0
	}
	s.succeeded = succeeded
}

// noteFailure counts an error, whether or not it drops the record.
func (f *failure) noteFailure() {
	f.streak.failed++
	f.streak.update(f.I, f.node)
}

// extendStreak is called before a record is dropped. It returns an error if the task has to pause instead.
func (f *failure) extendStreak() error {
	if limit := f.Policy.PauseAfter; limit > 0 && f.streak.Length >= limit {
		e := f.failed(plan.PausedError(limit, f.err))
		e.RetryAfter = plan.StreakPause
		return e
	}
	if long := f.streak.Extend(f.err); long != nil {
		f.I.Ctx.Warn(f.Operator, long)
	}
	return nil
}

// endStreaks ends the streaks of the operators that have had a success since their last failure.
func (i *Instance) endStreaks() {
	for node, s := range i.streaks {
		if s.Length > 0 {
			s.update(i, node)
		}
	}
}

// Close implements plan.Processor. The next instance must know about the successes since the last failure.
func (i *Instance) Close() error {
	i.endStreaks()
	return nil
}
