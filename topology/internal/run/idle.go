package run

// IdleLimit returns the time up to which windows close because no record has arrived for idle milliseconds. It
// returns -1 if the operator is not idle, or if idle is 0. The operator calls it at each punctuation.
func (c *EventClock) IdleLimit(idle int64) int64 {
	if idle == 0 {
		return -1
	}
	if c.active {
		c.active, c.quietSince = false, c.i.Ctx.WallTime()
	}
	progress := c.i.Ctx.Progress()
	if limit := progress.Complete - idle; limit >= max(c.quietSince, progress.Available) {
		return limit
	}
	return -1
}

// SkipTo moves the time without a record. Operators move it only as far as their windows need to close, so that
// old input can continue with the next window.
func (c *EventClock) SkipTo(time int64) {
	if time > c.Time {
		c.Time = time
		c.i.Ctx.Changed()
	}
}
