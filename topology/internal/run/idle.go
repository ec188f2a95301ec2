package run

// Arrived notes that a record has reached the operator, so that it is not idle.
func (c *EventClock) Arrived() { c.active = true }

// IdleLimit returns the time up to which windows close because no record has arrived for idle milliseconds. It
// returns -1 if the operator is not idle, or if idle is 0. The operator calls it at each punctuation.
// It moves its time only as far as its windows need to close, so that old input can continue with the next window.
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
