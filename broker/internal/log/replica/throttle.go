package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// throttle limits the bytes per second that are copied for throttled replicas which are not in sync
// (KIP-73). A response may exceed the limit. The next one then waits until the average is within
// it. Safe for concurrent use.
type throttle struct {
	mu     sync.Mutex
	rate   int64   // bytes per second; 0: no limit
	credit float64 // bytes that may be copied now; negative after a larger response
	at     time.Time
}

// set changes the rate. A new rate also resets the credit.
func (t *throttle) set(rate int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rate != rate {
		t.rate = rate
		t.credit = 0
		t.at = time.Time{}
	}
}

// took counts copied bytes.
func (t *throttle) took(now time.Time, bytes int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rate > 0 && bytes > 0 {
		t.earn(now)
		t.credit -= float64(bytes)
	}
}

// wait returns how long to wait before more may be copied.
func (t *throttle) wait(now time.Time) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rate <= 0 {
		return 0
	}
	t.earn(now)
	if t.credit >= 0 {
		return 0
	}
	return time.Duration(-t.credit/float64(t.rate)*float64(time.Second)) + time.Millisecond
}

// earn adds credit for the elapsed time, capped at one second's worth. The caller holds mu.
func (t *throttle) earn(now time.Time) {
	if !t.at.IsZero() {
		t.credit = min(t.credit+now.Sub(t.at).Seconds()*float64(t.rate), float64(t.rate))
	}
	t.at = now
}

// moveThrottles has a throttle for each rate that reassignments have asked for. The moves of one command have the same
// rate and so share a throttle, but a slow rebalance doesn't hold back healing. Safe for concurrent use.
type moveThrottles struct {
	mu     sync.Mutex
	byRate map[int64]*throttle
}

func (m *moveThrottles) at(rate int64) *throttle {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.byRate == nil {
		m.byRate = map[int64]*throttle{}
	}
	if m.byRate[rate] == nil {
		m.byRate[rate] = &throttle{rate: rate}
	}
	return m.byRate[rate]
}

// moveRate returns the limit that a reassignment puts on a broker's replica, or 0. Only new replicas are limited, and
// only while they catch up.
func moveRate(p *metadata.Partition, broker int32) int64 {
	if slices.Contains(p.Adding, broker) && !slices.Contains(p.ISR, broker) {
		return p.MoveRate
	}
	return 0
}

// fetchThrottle returns the throttle for this replica's fetches, or nil. A move's own limit overrides Kafka's settings.
func (r *Replica) fetchThrottle() *throttle {
	if rate := r.moveRate.Load(); rate > 0 {
		return r.manager.moving.at(rate)
	}
	if r.throttledFollower.Load() && r.catchesUp() {
		return &r.manager.following
	}
	return nil
}

// fetchBytes returns how many bytes this replica requests per fetch. A heavily throttled reassignment requests less,
// to avoid bursts.
func (r *Replica) fetchBytes() int32 {
	if rate := r.moveRate.Load(); rate > 0 {
		return int32(min(rate/10+1, followPartitionBytes))
	}
	return followPartitionBytes
}
