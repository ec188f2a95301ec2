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
)

// enforced is the sum of the budgets of the running apps, because a process has only one garbage collector.
var enforced = struct {
	sync.Mutex
	total int64
	// percent is the GOGC that adjust has set last.
	percent int
	// garbageFor returns how much garbage a heap with so much scannable memory may have. See [FixGarbage].
	garbageFor func(scannable int64) int64
}{percent: defaultPercent, garbageFor: garbageByCost}

// FixGarbage makes [Budget.Enforce] allow a fixed amount of garbage for the rest of the process's life, however much it costs
// to mark the heap. The amount is still kept between a quarter of the live heap and all of it.
func FixGarbage(bytes int64) {
	enforced.Lock()
	defer enforced.Unlock()
	enforced.garbageFor = func(int64) int64 { return bytes }
}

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
// storesInMemory means that the app has no state directory, so that the warning should advise one.
func (b Budget) Enforce(log zerolog.Logger, storesInMemory bool) (stop func()) {
	advice := "raise Config.MemoryBytes, or run more processes"
	if storesInMemory {
		advice = "set Config.StateDir to keep the stores on disk, " + advice
	}
	adjust(int64(b))
	var warned time.Time
	stopChecking := background.Every(checkInterval, func(now time.Time) {
		if total, limit := adjust(0); limit > total && now.Sub(warned) >= warnInterval {
			warned = now
			log.Warn().Int64("budget", total).Int64("needed", limit).
				Msg("the process needs more memory than its budget: " + advice)
		}
	})
	return func() {
		stopChecking()
		adjust(-int64(b))
	}
}

// adjust changes the sum of the budgets and updates the limit of the garbage collector. It returns both.
func adjust(change int64) (total, limit int64) {
	enforced.Lock()
	defer enforced.Unlock()
	enforced.total += change
	limit = math.MaxInt64
	percent := defaultPercent
	heap := readHeap()
	if enforced.total > 0 {
		limit = limitFor(enforced.total, heap.live, heap.overhead)
		percent = percentFor(heap.live, enforced.garbageFor(heap.scannable))
	}
	if ownLimit() > 0 {
		return enforced.total, limit
	}
	debug.SetMemoryLimit(limit)
	hasOwnPercent := heap.percent != enforced.percent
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

// limitFor returns the garbage collector's memory limit. It allows at least 25% of the live heap for garbage.
func limitFor(budget, live, overhead int64) int64 { return max(budget, live+live/4+overhead) }

// heapFigures describes the garbage collector's state.
type heapFigures struct {
	// live is the size of the heap after the last collection.
	live int64
	// scannable is the memory that may contain pointers. It includes newer garbage, which errs on the side of Go's default.
	scannable int64
	// overhead is the memory of the runtime that no collection frees.
	overhead int64
	percent  int // the current GOGC
}

func readHeap() heapFigures {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}, {Name: "/gc/gogc:percent"}, {Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	value := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	return heapFigures{live: value(0), scannable: value(1), percent: int(value(2)), overhead: value(3) - value(4) - value(5) - value(6)}
}
