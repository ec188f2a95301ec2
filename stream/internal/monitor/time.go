package monitor

import (
	"errors"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/stream/internal/worker"
)

const (
	// summaryInterval is the least time between two log lines about the late records of an operator.
	summaryInterval = time.Minute
	// longWait is the time after which the log mentions a task that waits for an input.
	longWait = 30 * time.Second
)

// lateRecords sums up late records for the log. The first one is logged at once.
type lateRecords struct {
	mu sync.Mutex
	of map[lateKind]*lateSummary
}

type lateKind struct {
	operator string
	reason   plan.DropReason
}

// lateSummary describes the records since the last log line. worst is the cause of the one that was furthest behind.
type lateSummary struct {
	logged  time.Time
	records int
	worst   error
	missing time.Duration
}

func (m *Monitor) noteLate(kind lateKind, cause error) {
	m.late.mu.Lock()
	defer m.late.mu.Unlock()
	s := m.late.of[kind]
	if s == nil {
		s = &lateSummary{}
		m.late.of[kind] = s
	}
	var missing time.Duration
	if late, ok := errors.AsType[*plan.LateError](cause); ok {
		missing = late.Missing
	}
	if s.records++; missing >= s.missing {
		s.worst, s.missing = cause, missing
	}
}

// logLate logs the summaries that are due, or all of them at the end of the app.
func (m *Monitor) logLate(now time.Time, all bool) {
	m.late.mu.Lock()
	defer m.late.mu.Unlock()
	for kind, s := range m.late.of {
		if s.records > 0 && (all || now.Sub(s.logged) >= summaryInterval) {
			m.Log.Warn().Err(s.worst).Str("operator", kind.operator).Str("reason", string(kind.reason)).Int("records", s.records).
				Msg("late records are missing from the results; this one was furthest behind")
			*s = lateSummary{logged: now}
		}
	}
}

// OutOfOrder counts a record that an ordered task has got after its turn.
func (m *Monitor) OutOfOrder(topic string) {
	m.Metrics.outOfOrder.WithLabelValues(topic).Inc()
	m.Seldom("out of order "+topic, func(times int) {
		m.Log.Warn().Str("topic", topic).Int("records", times).Msg("records arrived after later ones of other partitions, so a replay can have " +
			"other results; if their producer is slow, increase Config.OrderDelay, and if a table is newer than its stream, use topology.LoadFirst")
	})
}

// noteWait publishes for which input a task waits.
func (m *Monitor) noteWait(t *worker.Task, r *RunningTask) {
	source, waited := t.Operators.Awaits()
	if source < 0 {
		r.waitsFor.Store("")
		return
	}
	topic := t.Sources[source].Topic
	if r.waitsFor.Store(topic); waited >= longWait {
		m.Seldom("wait "+topic, func(int) {
			m.Log.Warn().Stringer("task", t.ID).Str("topic", topic).Stringer("waited", waited).Msg("a task waits for earlier records of a topic; " +
				"look for a backlog, a failing task or an open transaction in front of it")
		})
	}
}
