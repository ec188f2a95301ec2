package budget

import (
	"math"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/background"
)

const (
	// checkInterval is how often the garbage collector's memory limit is updated.
	checkInterval = 250 * time.Millisecond
	// warnInterval is the time between two warnings that the budget is too small.
	warnInterval = 10 * time.Minute
	// defaultPercent is Go's default for GOGC, and lowestPercent is the least garbage that a large heap may have.
	defaultPercent, lowestPercent = 100, 25
	// harmlessGarbage is too little memory to be worth extra collections.
	harmlessGarbage = 64 << 20
	// collectionsPerSecond is how often the collector may have to run to keep garbage within a divided budget.
	collectionsPerSecond = 4
	// rateInterval is the time over which the allocation rate is averaged, so that a short burst doesn't raise the limit.
	rateInterval = 2 * time.Second
)

// enforced is the sum of the budgets of the running apps, because a process has only one garbage collector.
var enforced = struct {
	sync.Mutex
	// total is the sum of the whole budgets, and divided the sum of their parts from [Budget.ToDivide].
	total, divided int64
	// percent is the GOGC that adjust has set last.
	percent int
	rate    allocationRate
}{percent: defaultPercent}

// Enforce makes the garbage collector keep the process within the budget until stop is called. Without a limit, the
// collector lets the heap grow to twice its live size.
//
// A fixed limit would be dangerous. If the program needed more, for example for a large global table, the collector
// would run constantly and use half the CPU. So Enforce raises the limit along with the live heap, and logs a
// warning. If the program has its own limit, such as GOMEMLIMIT, Enforce leaves it alone and only warns.
//
// Below the limit, Enforce keeps garbage in proportion to the cost of collecting it (see garbageByCost), unless the program has
// its own limit or its own GOGC.
//
// divided is the result of [Budget.ToDivide]. If it is less than b, the limit stays closer to the live heap (see limitFor).
// storesInMemory means that the app has no state directory, so that the warning should advise one.
func (b Budget) Enforce(divided Budget, log zerolog.Logger, storesInMemory bool) (stop func()) {
	advice := "raise Config.MemoryBytes, or run more processes"
	if storesInMemory {
		advice = "set Config.StateDir to keep the stores on disk, " + advice
	}
	adjust(b, divided)
	var warned time.Time
	stopChecking := background.Every(checkInterval, func(now time.Time) {
		if total, limit := adjust(0, 0); limit > total && now.Sub(warned) >= warnInterval {
			warned = now
			log.Warn().Int64("budget", total).Int64("needed", limit).
				Msg("the process needs more memory than its budget: " + advice)
		}
	})
	return func() {
		stopChecking()
		adjust(-b, -divided)
	}
}

// adjust adds an app's budget to the sums, and updates the garbage collector. It returns the total budget and the collector's limit.
func adjust(whole, divided Budget) (total, limit int64) {
	enforced.Lock()
	defer enforced.Unlock()
	enforced.total += int64(whole)
	enforced.divided += int64(divided)
	limit = math.MaxInt64
	percent := defaultPercent
	heap := readHeap()
	enforced.rate.observe(heap.allocated, time.Now())
	hasOwnPercent := heap.percent != enforced.percent
	allowed := enforced.divided
	if hasOwnPercent { // a lower limit would override the program's choice
		allowed = enforced.total
	}
	if enforced.total > 0 {
		limit = limitFor(enforced.total, allowed, enforced.rate.perSecond, heap)
		percent = percentFor(heap.live, garbageByCost(heap.scannable))
	}
	if ownLimit() > 0 {
		return enforced.total, limit
	}
	debug.SetMemoryLimit(limit)
	if !hasOwnPercent && percent != enforced.percent {
		debug.SetGCPercent(percent)
		enforced.percent = percent
	}
	return enforced.total, limit
}

// garbageByCost returns the garbage to allow for a heap of which scannable bytes may contain pointers.
//
// By default, Go allows as much garbage as there is live memory, on the assumption that a larger heap takes longer to mark.
// But most of an app's heap is its stores' write buffers, which have no pointers and cost almost nothing to mark. With 1 GiB
// of them, the default would take another GiB and save little time. So the garbage is limited to twice the scannable memory.
// Marking then costs at most half as much per allocated byte as it does in a program whose heap is full of pointers.
func garbageByCost(scannable int64) int64 { return max(2*scannable, harmlessGarbage) }

// percentFor returns the GOGC that allows a live heap about so much garbage.
func percentFor(live, garbage int64) int {
	return int(min(max(100*garbage/max(live, 1), lowestPercent), defaultPercent))
}

// limitFor returns the garbage collector's memory limit, which is normally the total budget. It always allows at least 25% of
// the live heap for garbage.
//
// Like the other shares, garbage must also fit into the divided budget. That matters only for a rollup, whose heap consists of
// long-lived series: doubling their memory would save only a few percent of CPU time. But a rollup that passes samples through
// can allocate 400 MB per second. It gets 100 MB for garbage, or it would spend a quarter of its time collecting.
func limitFor(total, divided, allocatedPerSecond int64, heap heapFigures) int64 {
	needed := heap.live + heap.overhead
	garbage := min(total-needed, max(divided, allocatedPerSecond/collectionsPerSecond))
	return needed + max(garbage, heap.live/4)
}

// allocationRate measures how many bytes the process allocates per second.
type allocationRate struct {
	perSecond int64
	// allocated is the process's total at the time since, when the current interval began.
	allocated int64
	since     time.Time
}

func (r *allocationRate) observe(allocated int64, now time.Time) {
	if elapsed := now.Sub(r.since); elapsed >= rateInterval {
		*r = allocationRate{perSecond: int64(float64(allocated-r.allocated) / elapsed.Seconds()), allocated: allocated, since: now}
	}
}

// heapFigures describes the garbage collector's state.
type heapFigures struct {
	// live is the size of the heap after the last collection.
	live int64
	// scannable is the memory that may contain pointers. It includes newer garbage, which errs on the side of Go's default.
	scannable int64
	// overhead is the memory of the runtime that no collection frees.
	overhead int64
	// allocated is the total of all allocations since the process started.
	allocated int64
	percent   int // the current GOGC
}

func readHeap() heapFigures {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}, {Name: "/gc/gogc:percent"}, {Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
		{Name: "/gc/heap/allocs:bytes"},
	}
	metrics.Read(samples)
	value := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	return heapFigures{
		live: value(0), scannable: value(1), percent: int(value(2)), overhead: value(3) - value(4) - value(5) - value(6), allocated: value(7),
	}
}
