package task

import (
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
)

// During a rolling upgrade, a task can return to a process of Leat 0.3, which then computes the turns of the waiting records again. It
// trusts most steps at once, so it can find other records processed:
//
//	event time   12:05     12:01   12:02
//	turn         12:05     12:01   12:02   the last two are processed, up to the released time 12:02
//	in 0.3       12:05     12:05   12:05   it would process them again
//
// No checkpoint can tell 0.3 the difference. So while such records lie beyond the committed offset, the checkpoint has a fence, see
// checkpoint.Unsorted.Fence. The task continues once it is back in an upgraded process.

const (
	// defaultJumpMS is the default of [plan.Guards.JumpMS] unless the disorder bound is longer. formerJumpMS is the default of Leat 0.3.
	defaultJumpMS = int64(time.Minute / time.Millisecond)
	formerJumpMS  = 31 * 24 * 60 * defaultJumpMS
)

// wasSortedDifferently reports whether Leat 0.3 may give the next record another turn. after is the time after that record.
func (c *unsortedClock) wasSortedDifferently(eventTime, turn int64, after watermark.Input) bool {
	before := c.time
	contradictsStep := before.Jump != plan.NoTime && (after.Time < before.Jump || eventTime < before.Jump-after.Disorder)
	isDistrusted := after.Jump > turn

	trustedStep := c.spec.Guards.JumpMS
	if trustedStep == max(defaultJumpMS, c.spec.DisorderMS) {
		trustedStep = formerJumpMS
	}
	wasDistrusted := trustedStep > 0 && before.Latest() > 0 && turn-before.Latest() > trustedStep
	return contradictsStep || isDistrusted || wasDistrusted
}
