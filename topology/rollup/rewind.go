package rollup

import (
	"fmt"

	"github.com/leatlog/leat/internal/engine/plan"
)

// This file continues the totals after a reset or a restore.
//
// Suppose that a total has reached 30 million in a month, and the app is reset. It reads the last day again, which is all that the
// topic has, and gets to one million. The server keeps its samples, and gets this lower one next. PromQL takes that for a counter that
// has started again, and shows a million as the growth of one minute. The same happens after the restore of a savepoint, if the
// app has lost some of the samples since the save, or has had other rules.
//
// So totals have no results for the windows that the server can have got before. After these, they really start again at zero.
// The other outputs are emitted again, with Sample.Recomputed.
//
// The command that rewinds the app notes how far its results had got, see [checkpoint.Task.Rewound]. It cannot know that if the former
// cluster is lost. But then the samples since the save are lost too, and the collector finds a gap before the first new ones. The
// next sample of each counter has the growth in that gap, which the server has got already. So the totals wait until all senders have had
// the silence to come back.

// shortestGap is longer than the interval of any usual sender, in milliseconds.
const shortestGap = 2 * 60 * 1000

// rewind sets the time at which the totals start again, for a record whose newest sample has a time. until is the result of
// [plan.PartitionContext.Rewound], so the call is repeated with the same effect until the task has passed that.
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

// restartTotal sets the total of a group to zero unless it has grown in a window after a time.
func (g *mergedGroup) restartTotal(since int64) {
	if g.total.time > since {
		return
	}
	g.total = growth{time: g.total.time}
	for i := range g.levels {
		g.levels[i].before = growth{}
		g.levels[i].shown &^= (&result{output: Total}).bit() // a stale marker would lie between the samples that the server has
	}
}
