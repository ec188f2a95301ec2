package rollup

import (
	"fmt"

	"github.com/leatlog/leat/internal/plan"
)

// This file handles totals after a reset or a restore.
//
// Suppose that a total has reached 30 million over a month, and the app is reset. It rereads the last day, which is
// all that the topic retains, and arrives at one million. The server still has the old samples, and receives this
// lower value next. PromQL interprets it as a counter reset, and shows an increase of a million in one minute. The
// same can happen after restoring a savepoint, if some samples since the save were lost or the rules were different.
//
// So totals skip the windows that the server may already have received, and then restart from zero. The other outputs
// are emitted again, marked with Sample.Recomputed.
//
// The command that rewinds the app records how far the results had progressed (see [checkpoint.Task.Rewound]). It
// can't do that if the previous cluster is lost. But then the samples since the save are lost too, and the collector
// notices a gap before the first new ones. Each counter's next sample includes the growth during that gap, which the
// server already has. So the totals wait for Config.Silence, which gives all senders time to reconnect.

// shortestGap is the shortest pause in the input that counts as lost samples after a restore, in milliseconds. It is
// longer than any usual scrape interval.
const shortestGap = 2 * 60 * 1000

// rewind sets the time at which the totals restart. until comes from [plan.Context.Rewound], and newest is
// the newest sample time in the current record. It is idempotent, and is called for each record until the task has
// passed until.
func (c *collector) rewind(until, newest int64) {
	last := c.head.Newest
	hasGap := !c.hasRequests && last > 0 && newest > max(until, last+max(c.head.Limits.Silence, shortestGap))
	c.hasRequests = c.hasRequests || newest > 0
	for _, r := range c.rules {
		since := r.lastEnd(until)
		if hasGap {
			since = r.windowEnd(newest + c.head.Limits.Silence)
		}
		if since > r.TotalsSince {
			r.TotalsSince = since
			c.head.HasNews = true
			if r.has(Total) && c.head.Task == 0 {
				c.i.Ctx.Warn(c.operator, fmt.Errorf("the totals of rule %s have no results until %s and then start again at zero, "+
					"because their servers can have higher ones from before the reset or the restore", r.Name, plan.TimeText(since)))
			}
		}
	}
}

// restartTotal resets the group's total to zero, unless it has already grown after the given time.
func (g *mergedGroup) restartTotal(since int64) {
	if g.total.time > since {
		return
	}
	g.total = growth{time: g.total.time}
	for i := range g.levels {
		g.levels[i].before = growth{}
		g.levels[i].skipped &^= (&result{output: Total}).bit()
		g.levels[i].shown &^= (&result{output: Total}).bit() // send no stale marker, which would interrupt the server's existing samples
	}
}
