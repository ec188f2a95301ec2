package monitor

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/stream/internal/health/status"
	"github.com/leatlog/leat/stream/internal/health/symptom"
)

// crashes describes this process's crashed predecessors. A process in a crash loop looks healthy after every start.
// So after two crashes in a row, it reports a problem until it has clearly outlived its predecessor.
type crashes struct {
	inRow int
	// lived is how long the previous process ran. started is when this process started.
	lived   time.Duration
	started time.Time
}

// StartedAfterCrash notes that the previous inRow processes failed or were killed. lived is how long the last of them
// ran.
func (m *Monitor) StartedAfterCrash(inRow int, lived time.Duration) {
	m.Metrics.AfterCrash.WithLabelValues().SetToCurrentTime()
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
