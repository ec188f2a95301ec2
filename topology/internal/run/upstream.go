package run

import "github.com/leatlog/leat/internal/plan"

// mergingContext is a [plan.Context] whose sources can stand at different turns, as they do after a deploy has brought
// them into one task.
type mergingContext interface {
	// LatestOf is like [plan.Context.Latest], but considers only the records of some sources.
	LatestOf(sources []int) plan.Turn
	// TimerFired makes LatestOf consider the turn of a timer downstream of some sources.
	TimerFired(sources []int, turn plan.Turn)
}

// behindUpstream is like [EventTime.BehindLatest], but ignores the sources whose records can't reach the stamper.
func (s *stamper) behindUpstream() (_ plan.Turn, outOfOrder bool) {
	behind, outOfOrder := s.i.Time.BehindLatest()
	if !outOfOrder || s.merging == nil {
		return behind, outOfOrder
	}
	return s.i.Time.behind(s.merging.LatestOf(s.sources))
}
