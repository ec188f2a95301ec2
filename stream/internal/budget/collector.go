package budget

import (
	"math"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/rs/zerolog"
)

const (
	// checkInterval is how often the garbage collector's memory limit is updated.
	checkInterval = 250 * time.Millisecond
	// warnInterval is the time between two warnings that the budget is too small.
	warnInterval = 10 * time.Minute
)

// enforced is the sum of the budgets of the running apps, because a process has only one garbage collector.
var enforced struct {
	sync.Mutex
	total int64
}

// Enforce makes the garbage collector keep the process within the budget until stop is called. Without a limit, the
// collector lets the heap grow to twice its live size.
//
// A fixed limit would be dangerous. If the program needed more, for example for a large global table, the collector
// would run constantly and use half the CPU. So Enforce raises the limit along with the live heap, and logs a
// warning. If the program has its own limit, such as GOMEMLIMIT, Enforce leaves it alone and only warns.
func (b Budget) Enforce(log zerolog.Logger) (stop func()) {
	adjust(int64(b))
	done := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		ticker := time.NewTicker(checkInterval)
		defer ticker.Stop()
		for warned := (time.Time{}); ; {
			select {
			case <-done:
				return
			case now := <-ticker.C:
				if total, limit := adjust(0); limit > total && now.Sub(warned) >= warnInterval {
					warned = now
					log.Warn().Int64("budget", total).Int64("needed", limit).
						Msg("the process needs more memory than its budget: raise Config.MemoryBytes, run more processes, or set Config.StateDir if it is empty")
				}
			}
		}
	})
	return func() {
		close(done)
		running.Wait()
		adjust(-int64(b))
	}
}

// adjust changes the sum of the budgets and updates the limit of the garbage collector. It returns both.
func adjust(change int64) (total, limit int64) {
	enforced.Lock()
	defer enforced.Unlock()
	enforced.total += change
	limit = math.MaxInt64
	if enforced.total > 0 {
		live, overhead := inUse()
		limit = limitFor(enforced.total, live, overhead)
	}
	if ownLimit() == 0 {
		debug.SetMemoryLimit(limit)
	}
	return enforced.total, limit
}

// limitFor returns the garbage collector's memory limit. It allows at least 25% of the live heap for garbage.
func limitFor(budget, live, overhead int64) int64 { return max(budget, live+live/4+overhead) }

// inUse returns the size of the heap after the last collection, and the memory of the runtime that no collection frees.
func inUse() (live, overhead int64) {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	overhead = int64(samples[1].Value.Uint64())
	for _, s := range samples[2:] {
		overhead -= int64(s.Value.Uint64())
	}
	return int64(samples[0].Value.Uint64()), overhead
}
