package plan

// LagMS returns how long after the end of its window, or after its record in a join, a result can still be emitted. kind is the
// operator's [Operator.Layout]. An on-time record can lag by the grace period, and a join also holds unmatched records.
func (w *Windows) LagMS(kind string) int64 {
	switch kind {
	case LeftJoin:
		return w.GraceMS + max(0, w.AfterMS)
	case OuterJoin:
		return w.GraceMS + max(0, w.AfterMS, w.BeforeMS)
	}
	return w.GraceMS
}

// FormerLag reconciles an operator's results with the windows downstream, after deploys have changed its [Windows.LagMS] or
// its [Operator.WaitMS]. It describes the results and not the store, so it applies whether the store was kept or replaced.
type FormerLag struct {
	// MS is the greatest lag that a deploy has lowered, and Until is the turn time of the last such deploy. Up to that turn,
	// operators downstream still allow for this lag. So they accept the results that were in flight, and wait for overdue ones.
	// For a Suppress, Until is the turn by which it has emitted the updates that it held at the deploy.
	MS    int64 `json:"ms,omitempty"`
	Until int64 `json:"until,omitempty"`
	// GraceMS is a grace period that a deploy has raised. It still applies to a join's records from before the time Closed, because
	// the windows downstream couldn't take their results.
	GraceMS int64 `json:"grace_ms,omitempty"`
	Closed  int64 `json:"closed,omitempty"`
	// FirstUnmatched and SecondUnmatched are the earliest timestamps in each stream that a join may emit as unmatched. If an inner
	// join becomes a left join at 12:00, the windows downstream have closed up to 12:00, and couldn't take an unpaid order from 11:55.
	FirstUnmatched  int64 `json:"first_unmatched,omitempty"`
	SecondUnmatched int64 `json:"second_unmatched,omitempty"`
}
