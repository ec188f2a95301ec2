// Package budget divides stream.Config.MemoryBytes among the parts of an app.
//
// Users can't know how much memory a fetch buffer or a memtable needs, but they do know their container's limit. So
// they set one number, and each part gets a fixed share:
//
//	40%   stores on disk: write buffers, open runs, and sorting spilled data
//	10%   operators' write-back caches and partial aggregates
//	10%   records that ordered operators are holding back
//	 5%   fetched records, at most 64 MiB; standbys and global tables each get a quarter as much
//	 7.5% records being produced
//	 5%   uncommitted writes, and their copy during a commit; above this, a backlog can't postpone a commit
//	rest  the program itself, and uncollected garbage
//
// Each part divides its share among its tasks or partitions, so adding more of them doesn't increase memory use.
//
// A single shared pool would use memory more efficiently, but could deadlock. For example, a fetcher could wait for
// memory held by a sorter, while the sorter waits for the fetcher's next watermark. An unused fixed share isn't
// wasted either, because it lets the garbage collector run less often.
package budget

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
)

// Budget is the memory of an app in bytes.
type Budget int64

// Smallest is the smallest budget.
const Smallest = 16 << 20

// The limits of [Budget.ToDivide]. A store's write buffer doesn't spill until it has 1 MiB, and all write buffers together get
// 30% of a budget.
const smallestForRollups, perRollupStore = 48 << 20, 4 << 20

// ToDivide returns the part of the budget that the shares are taken from, given all tasks of an app. That is the whole
// budget, unless all of the app's stores belong to rollups.
//
// A rollup keeps its series in memory of its own, and reads its stores only when it starts. Larger shares wouldn't make it
// faster. They would only fill up with old snapshots of the series, and with their copies on the way to the changelog.
// The exception is [Budget.Fetch], which should be called on the whole budget. That buffer fills only during a backlog, and if
// it is smaller than a few batches, they have to be recompressed in pieces.
func (b Budget) ToDivide(p *plan.Physical, tasks []plan.TaskID) Budget {
	var stores, ofRollups int
	for _, id := range tasks {
		s := p.Of(id)
		stores += len(s.Stores)
		for _, o := range s.Operators {
			if o.Holds == prop.HoldsSamples {
				ofRollups++
			}
		}
	}
	if ofRollups == 0 || ofRollups < stores {
		return b
	}
	return min(b, max(smallestForRollups, Budget(ofRollups)*perRollupStore))
}

// Stores returns the memory of all stores on disk.
func (b Budget) Stores() int64 { return int64(b / 5 * 2) }

// Cache returns the cache size per task, given the tasks that the process owns.
func (b Budget) Cache(p *plan.Physical, owned []plan.TaskID) int {
	tasks := 0
	for _, id := range owned {
		if s := p.Of(id); len(s.Stores) > 0 || slices.ContainsFunc(s.Sinks, func(s plan.Sink) bool { return s.Combined }) {
			tasks++
		}
	}
	return int(b/10) / max(1, tasks)
}

// Sorter returns the memory per sorter, given the tasks that the process owns.
func (b Budget) Sorter(p *plan.Physical, owned []plan.TaskID) int {
	sorters := 0
	for _, id := range owned {
		for _, source := range p.Of(id).Sources {
			needsSorter := source.Ordered && (source.Internal || source.TakesOver || source.DisorderMS > 0)
			if needsSorter {
				sorters++
			}
		}
	}
	return int(b/10) / max(1, sorters)
}

// Fetch returns the size of the prefetch buffer that all tasks share. More than 64 MiB wouldn't make them faster.
func (b Budget) Fetch() int { return int(min(b/20, 64<<20)) }

// FetchCopies returns the size of the prefetch buffer for standbys. Global tables get another buffer of the same size.
func (b Budget) FetchCopies() int { return b.Fetch() / 4 }

// Produce returns each worker's producer buffer size, which is at least one full batch. A producer's total memory use
// is three times its buffer size.
func (b Budget) Produce(workers int) int {
	return int(min(max(b/40/Budget(workers), 1<<20), 32<<20))
}

// Uncommitted returns each worker's limit for uncommitted writes, in bytes.
func (b Budget) Uncommitted(workers int) int { return int(b / 40 / Budget(workers)) }
