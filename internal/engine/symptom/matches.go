package symptom

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
)

const (
	// A period of a join lasts until it has had this number of records, and at least a patience.
	periodRecords = 30
	// A period is poor if more than one in missedAtMost records has had no match. poorPeriods in a row are a symptom.
	missedAtMost, poorPeriods = 5, 2
)

// nearlyAll reports whether a part is at least 19 of 20.
func nearlyAll(part, whole uint64) bool { return 20*part >= 19*whole }

// Matches watches whether the join of a stream with a table still finds a row for nearly every record.
//
// If one of three producers changes its keys, or the table no longer gets new customers, the join loses only a part of its input. So it never
// stops, as a [Passage] would have to. For many joins, a share that changes is normal. But one that has steadily matched nearly all records
// is meant to match all. So only such a join is watched. The new share becomes the usual one after as long as a Passage is trusted.
type Matches struct {
	patience time.Duration
	// usual has the records of the periods that were not poor, and poor those of the poor ones since the last of them.
	usual, poor, present periodsOfJoin
	began, poorSince     time.Time
	// stopped is set if the last period had no match at all, which is the symptom of a Passage.
	stopped bool
}

type periodsOfJoin struct {
	periods      int
	got, matched uint64
}

func (p *periodsOfJoin) add(other periodsOfJoin) {
	p.periods += other.periods
	p.got += other.got
	p.matched += other.matched
}

// NewMatches returns the Matches of an operator, or nil if it does not join a stream with a table.
func NewMatches(o *plan.Operator, patience time.Duration) *Matches {
	if !looksUp(o) {
		return nil
	}
	return &Matches{patience: patience}
}

// Observe takes the flow through the join since the last call. If it misses far more records than usual, Observe returns their number and a description.
func (m *Matches) Observe(now time.Time, flow Flow) (missed uint64, why string) {
	if m.present.got == 0 {
		m.began = now
	}
	m.present.add(periodsOfJoin{0, flow.In, flow.Out - min(flow.Out, flow.Unmatched)})
	if m.present.got >= periodRecords && now.Sub(m.began) >= m.patience {
		m.endPeriod(now)
	}
	if now.Sub(m.poorSince) > time.Duration(min(forgetAfter, trustedFor*m.usual.periods))*m.patience && m.poor.periods > 0 {
		m.usual = m.poor
		m.poor = periodsOfJoin{}
	}
	if m.poor.periods < poorPeriods || m.stopped {
		return 0, ""
	}
	return m.poor.got - m.poor.matched, fmt.Sprintf("it has %d matches for the last %d records, and had %d for %d before that",
		m.poor.matched, m.poor.got, m.usual.matched, m.usual.got)
}

func (m *Matches) endPeriod(now time.Time) {
	p := m.present
	p.periods = 1
	m.present = periodsOfJoin{}
	m.stopped = p.matched == 0
	switch {
	case p.matched >= p.got-p.got/missedAtMost:
		m.usual.add(p)
		m.poor = periodsOfJoin{}
	case m.usual.periods < steadyPeriods || !nearlyAll(m.usual.matched, m.usual.got): // the table may still be filling
		m.usual = periodsOfJoin{}
	default:
		if m.poor.periods == 0 {
			m.poorSince = now
		}
		m.poor.add(p)
	}
}
