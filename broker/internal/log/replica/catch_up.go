package replica

import (
	"slices"
	"time"
)

const (
	// minGain is the fraction by which a follower must reduce its lag to count as making progress. The bar is
	// deliberately low: a follower that gains this much every 15 minutes needs ten days to catch up.
	minGain = 0.001
	// minRegain is the fraction by which lag must fall from a new peak to count as progress. Producers write in bursts,
	// so even a follower that keeps falling behind gains a little now and then.
	minRegain = 0.1
)

// catchUp tracks whether a follower that is out of sync is getting closer to its leader.
//
// For example, a follower that lags by 10,000 offsets makes progress when its lag falls below 9,990. If its lag grows to
// 50,000 instead, it makes progress again below 45,000.
type catchUp struct {
	progressed time.Time // the last progress, or the first observation
	goal       float64   // a smaller lag counts as progress
}

func (c *catchUp) observe(lag int64, now time.Time) {
	if c.progressed.IsZero() || float64(lag) < c.goal {
		c.progressed = now
		c.goal = float64(lag) * (1 - minGain)
		return
	}
	c.goal = max(c.goal, float64(lag)*(1-minRegain))
}

// ObserveCatchUp returns, by broker, when each out-of-sync follower was last seen to reduce its lag. That includes the
// replicas that a move is adding. It leaves out brokers that aren't alive, and returns nothing unless this replica leads.
func (r *Replica) ObserveCatchUp(alive func(broker int32) bool) map[int32]time.Time {
	now := r.manager.clock.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.core.observeCatchUp(alive, now)
}

func (p *Partition) observeCatchUp(alive func(broker int32) bool, now time.Time) map[int32]time.Time {
	if p.role != Leader {
		return nil
	}
	progressed := map[int32]time.Time{}
	for i := range p.followers {
		f := &p.followers[i]
		if slices.Contains(p.isr, f.id) || !alive(f.id) {
			f.catchUp = catchUp{}
			continue
		}
		f.catchUp.observe(p.end-f.synced, now)
		progressed[f.id] = f.catchUp.progressed
	}
	return progressed
}
