package stream

import (
	"time"

	"github.com/leatlog/leat/stream/internal/engine/progress"
)

// limits returns how long the app's tasks wait for quiet input.
func (a *App) limits() progress.Limits {
	return progress.Limits{
		Order: a.cfg.OrderDelay, Miss: progress.DefaultLimits.Miss, Straggler: a.cfg.IdleTimeout, Idle: a.cfg.IdleTimeout, Failover: a.cfg.FailoverTimeout,
	}
}

// drainPatience returns how long a drain may go without progress. A lookup that waits for a missing row isn't stuck.
func (a *App) drainPatience() time.Duration {
	return a.cfg.tuning().DrainPatience + a.limits().MissWait(a.plan)
}
