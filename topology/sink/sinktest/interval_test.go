package sinktest_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/testenv/await"
)

// pacedTarget asks the app to wait between two batches.
type pacedTarget struct{ *target }

const interval = 500 * time.Millisecond

func (pacedTarget) Interval() time.Duration { return interval }

// Records arrive every few milliseconds, but wait until several of them share a batch.
func TestIntervalCollectsRecords(t *testing.T) {
	r := newRig(t)
	var last time.Time
	var paced atomic.Int32
	r.start(pacedTarget{&target{Fail: func(batch) error {
		if !last.IsZero() && time.Since(last) >= interval {
			paced.Add(1)
		}
		last = time.Now()
		return nil
	}}})
	await.True(t, "two batches have waited for the interval", func() bool {
		r.send("a")
		return paced.Load() >= 2
	})
}
