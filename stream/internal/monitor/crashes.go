package monitor

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/status"
	"github.com/leatlog/leat/internal/engine/symptom"
)

// crashes describes the processes before this one. One that keeps crashing looks healthy from each start until the next error. So after two
// crashes in a row, it has a problem until it has clearly outlived the process before it.
type crashes struct {
	inRow int
	// lived is how long the last one has run, and started is the start of this one.
	lived   time.Duration
	started time.Time
}

// StartedAfterCrash notes that the inRow processes before this one have failed or were killed, the last one after it had run for some time.
func (m *Monitor) StartedAfterCrash(inRow int, lived time.Duration) {
	m.Metrics.afterCrash.WithLabelValues().SetToCurrentTime()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.crashes = crashes{inRow, lived, time.Now()}
}

// KnowsOfCrash reports whether [Monitor.StartedAfterCrash] has been called.
func (m *Monitor) KnowsOfCrash() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.crashes.inRow > 0
}

func (c crashes) problems(now time.Time) []status.Problem {
	proof := 2*c.lived + symptom.DefaultPatience
	if c.inRow < 2 || now.Sub(c.started) >= proof {
		return nil
	}
	detail := fmt.Sprintf("the last crash came no later than about %v after a start; this problem ends when the process has run for %v", c.lived, proof)
	return []status.Problem{{Kind: status.AppRestarts, Count: int64(c.inRow), Detail: detail}}
}
