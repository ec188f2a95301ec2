package replica

import (
	"sync"
	"time"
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

// set changes the rate. It also removes a negative credit.
func (t *throttle) set(rate int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.rate != rate {
		t.rate, t.credit, t.at = rate, 0, time.Time{}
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

// earn adds the credit for the time that has passed, at most for one second. The caller holds mu.
func (t *throttle) earn(now time.Time) {
	if !t.at.IsZero() {
		t.credit = min(t.credit+now.Sub(t.at).Seconds()*float64(t.rate), float64(t.rate))
	}
	t.at = now
}
