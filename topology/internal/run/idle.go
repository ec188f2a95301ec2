package run

// Arrived notes that a record has reached the operator, so that it is not idle.
func (c *EventClock) Arrived() { c.active = true }

// IdleLimit returns the time up to which windows close because no record has arrived for idle milliseconds. It
// returns -1 if the operator is not idle, or if idle is 0. The operator calls it at each punctuation.
// It moves its time only as far as its windows need to close, so that old input can continue with the next window.
//
// Empty topics do not prove idleness if the clock can make an earlier operator emit records. Suppose that minutes are rolled up
// into hours, and the process is suspended for a while. Afterwards both are due by the clock, but the hour must wait until
// every task has emitted its minutes. Until then the watermark of the input is busy. A longer idle time for the hours would only
// make that race less likely.
func (c *EventClock) IdleLimit(idle int64) int64 {
	if idle == 0 || c.BehindClock && c.i.inputBusy {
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
