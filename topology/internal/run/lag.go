package run

import (
	"sort"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// Lag translates between the time of turns and the event time of one operator.
//
// The minute from 12:59 closes at 13:00:10 if it has a grace of ten seconds, so its result has that turn. But its event time is
// before 13:00, and the hour from 12:00 must wait for it. For the operator with the hours, it is therefore 13:00 only from the turn
// 13:00:10 on. See graph.Graph.EventTime.
type Lag struct {
	at *current
	// eventTime is nil if no operator before this one lags.
	eventTime func(now int64) int64
	// asked and answer are those of the last call of When.
	asked, answer int64
}

// LagOf returns the lag of the input of a node.
func (i *Instance) LagOf(n *graph.Node) Lag {
	return Lag{at: &i.current, eventTime: i.Graph.EventTime(n.ID), asked: plan.NoTime, answer: plan.NoTime}
}

// At returns the event time of the operator at the time of a turn or watermark.
func (l *Lag) At(now int64) int64 {
	if l.eventTime == nil || now == plan.NoTime || now > 2*maxTimestamp {
		return now
	}
	return l.eventTime(now)
}

// When returns the first time of a turn at which the operator has reached an event time.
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

// Current returns the event time by which the current record is late, or plan.NoTime if it never is.
func (l *Lag) Current() int64 {
	switch s := &l.at.Stamp; s.Origin {
	case plan.Read:
		return s.Time
	case plan.Created:
		return l.At(s.Time)
	}
	return plan.NoTime
}

// Passed returns the greatest event time that the current record has [Lag.Reached].
func (l *Lag) Passed() int64 { return min(l.at.Stamp.Time, l.Current()) }

// Reached reports whether the current record is late for everything that closes at an event time.
func (l *Lag) Reached(eventTime int64) bool {
	return l.at.Stamp.Time >= eventTime && l.Current() >= eventTime
}
