package task

import (
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
)

// Suppose that someone loads last year's orders into a running app, and ten seconds later last year's payments. A left join emits
// an order as unmatched when a later order passes its deadline. After the usual allowance of 100 ms, it would do that for the whole
// year, and the grace period wouldn't help. So old records wait for a left or outer join's other input for as long as that input is
// far behind them and not idle. Live records never wait for this reason.

// catchUpMS is how far a record must be behind the clock, and the other input behind the record.
const catchUpMS = int64(time.Minute / time.Millisecond)

// streamsOfLeftJoins returns the names of the operators whose records reach a sub-topology's left and outer stream joins.
func streamsOfLeftJoins(sub *plan.SubTopology) []string {
	var joins []string
	streams := map[string][]string{}
	for _, o := range sub.Operators {
		streams[o.Name] = o.Inputs[:len(o.Inputs)-o.Lookups]
		if o.Joins && o.Holds == prop.HoldsWindows {
			joins = append(joins, o.Name)
		}
	}
	return walk.From(joins, func(name string) []string { return streams[name] })
}

// mayBeLoading reports whether a head must wait because a source may be about to receive the partners of a left join's records.
//
// A source with a head of its own has reached that head's time, even if the step is unconfirmed. It also can't become idle before
// its head has run, so waiting for it would never end.
func (m *merge) mayBeLoading(s *source, c *candidate) bool {
	if !slices.Contains(m.leftJoined, s.spec.Operator) || s.hasHead() {
		return false
	}
	t := m.host
	isOld := t.aheadOfClock(c.turn.Time) < -catchUpMS
	isFarBehind := s.orderedInput().mayPrecede(plan.Turn{Time: c.turn.Time - catchUpMS}, false)
	if !isOld || !isFarBehind || s.isIdleIn(&s.proof.Inputs[s.index]) {
		return false
	}
	hasFixedInput := t.cfg.Testing || t.cfg.Replay || t.cfg.Cut != nil || t.drain.active
	return !hasFixedInput
}
