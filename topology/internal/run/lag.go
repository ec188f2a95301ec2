package run

import (
	"sort"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Lag translates between turn time and one operator's event time.
//
// Suppose that one-minute windows with a ten-second grace period feed hourly windows. The 12:59 window closes at
// 13:00:10, so its result has that turn. But the result belongs to the 12:00 hour, which must wait for it. The hourly
// operator's event time therefore doesn't reach 13:00 until turn 13:00:10. See [graph.EventTimes].
type Lag struct {
	at *current
	// eventTime is nil if no upstream operator lags.
	eventTime func(now int64) int64
	// asked and answer cache the last call to When.
	asked, answer int64
}

// LagOf returns the lag of a node's input.
func (i *Instance) LagOf(n *graph.Node) Lag {
	return Lag{at: &i.current, eventTime: i.eventTimes.Of(n.ID), asked: plan.NoTime, answer: plan.NoTime}
}

// FormerLag returns a node's entry in [plan.Deployment.FormerLags], or the zero value.
func (i *Instance) FormerLag(n *graph.Node) plan.FormerLag {
	if n.Store != nil {
		return i.Time.deployment.FormerLags[n.Store.Name]
	}
	return plan.FormerLag{}
}

// At converts a turn time or watermark to the operator's event time.
func (l *Lag) At(now int64) int64 {
	if l.eventTime == nil || now == plan.NoTime || now > 2*maxTimestamp {
		return now
	}
	return l.eventTime(now)
}

// When returns the earliest turn time at which the operator reaches eventTime.
func (l *Lag) When(eventTime int64) int64 {
	if l.eventTime == nil || eventTime > maxTimestamp {
		return eventTime
	}
	if eventTime != l.asked {
		enough := func(lag int) bool { return l.At(eventTime+int64(lag)) >= eventTime }
		bound := 1
		for !enough(bound) {
			bound *= 2
		}
		l.asked = eventTime
		l.answer = eventTime + int64(sort.Search(bound, enough))
	}
	return l.answer
}

// Current returns the event time against which the current record's lateness is judged, or plan.NoTime if the record
// is exempt.
func (l *Lag) Current() int64 {
	switch s := &l.at.Stamp; s.Origin {
	case plan.Read:
		return s.Time
	case plan.Created:
		return l.At(s.Time)
	}
	return plan.NoTime
}

// Passed returns the latest closing time for which the current record counts as late.
func (l *Lag) Passed() int64 { return min(l.at.Stamp.Time, l.Current()) }

// Reached reports whether the current record is late for a window that closes at eventTime.
func (l *Lag) Reached(eventTime int64) bool {
	return l.at.Stamp.Time >= eventTime && l.Current() >= eventTime
}
