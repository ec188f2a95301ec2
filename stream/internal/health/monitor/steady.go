package monitor

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/stream/internal/health/status"
)

// lasts returns how long a problem stays listed after its cause is gone. patience is the time needed to detect a
// stall.
//
// The result must exceed patience. If a service answers only occasionally, each answer ends one stall and starts the
// next, and the problem would otherwise vanish until the new stall was detected.
func lasts(patience time.Duration) time.Duration { return patience * 3 / 2 }

// measured lists the problem kinds that can come and go by themselves. Only these stay listed after their cause is
// gone. Most other problems end when someone fixes them, and that person should see the effect immediately. Problems
// about individual records last an hour anyway.
var measured = []string{
	status.FailingTasks, status.StuckProcess, status.StuckTasks, status.StuckCalls, status.StuckInput, status.StuckSink, status.StuckTime,
	status.FallingBehind, status.ImplausibleTime, status.FailingCalls, status.OutOfSpace,
	status.DelayedRollup, status.HotKeyProblem, status.SlowDiskReads, status.LosingOperator,
	status.MissingField, status.UnseenField, status.UnmetExpectation,
}

// steady keeps problems from flapping. An alert whose problem vanishes for a moment starts its delay again, and may never fire. It is safe for
// concurrent use.
type steady struct {
	mu    sync.Mutex
	lasts time.Duration
	last  map[incidentKey]lastSeen
}

type lastSeen struct {
	status.Problem
	at time.Time
}

// hold returns the present problems, plus those that ended recently.
func (s *steady) hold(now time.Time, present []status.Problem) []status.Problem {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.last, func(_ incidentKey, p lastSeen) bool { return now.Sub(p.at) >= s.lasts })
	gone := maps.Clone(s.last)
	for _, p := range present {
		key := incidentKey{p.Kind, p.Subject}
		delete(gone, key)
		if slices.Contains(measured, p.Kind) {
			s.last[key] = lastSeen{p, now}
		}
	}
	for _, p := range gone {
		p.Ending = true
		present = append(present, p.Problem)
	}
	return present
}
