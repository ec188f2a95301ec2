// Package budget divides stream.Config.MemoryBytes among the parts of an app.
//
// Users cannot know how much a fetch buffer or a memtable needs, but they know the limit of their container. So they set one
// number, and each part gets a fixed share of it:
//
//	40 %   stores on disk: write buffers, open runs, and the sorting of spills
//	10 %   write-back caches of operators, and partial aggregates
//	10 %   records that wait for their turn in ordered operators
//	 5 %   fetched records, at most 64 MiB; standbys and global tables get a quarter as much each
//	 7.5 % records that are being produced
//	 5 % uncommitted writes, and their copy during a commit; beyond that, a backlog postpones no commit
//	the rest for the program itself, and garbage that waits for the collector
//
// Each part divides its share among its tasks or partitions, so it needs no more memory if there are more of them.
//
// The rejected alternative is one pool from which all parts take what they need. It would use the memory better. But a part
// that waits for memory could then wait for a part that waits for it, for example a fetcher for a sorter that needs the next
// watermark. Here an unused share is not lost either: the garbage collector runs less often.
package budget

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
)

// Budget is the memory of an app in bytes.
type Budget int64

// Smallest is the smallest budget.
const Smallest = 16 << 20

// Stores returns the memory of all stores on disk.
func (b Budget) Stores() int64 { return int64(b / 5 * 2) }

// Cache returns the size of the caches of one of the tasks that a process owns.
func (b Budget) Cache(p *plan.Physical, owned []plan.TaskID) int {
	tasks := 0
	for _, id := range owned {
		if s := p.Of(id); len(s.Stores) > 0 || slices.ContainsFunc(s.Sinks, func(s plan.Sink) bool { return s.Combined }) {
			tasks++
		}
	}
	return int(b/10) / max(1, tasks)
}

// Sorter returns the memory of one of the sorters of the tasks that a process owns.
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

// Fetch returns the size of the records that are fetched ahead for all tasks. More than 64 MiB would not make them faster.
func (b Budget) Fetch() int { return int(min(b/20, 64<<20)) }

// FetchCopies is Fetch for all standbys, and for all global tables.
func (b Budget) FetchCopies() int { return b.Fetch() / 4 }

// Produce returns client.ProducerConfig.BufferBytes for each worker. A producer needs three times as much. The result is
// at least one full batch.
func (b Budget) Produce(workers int) int {
	return int(min(max(b/40/Budget(workers), 1<<20), 32<<20))
}

// Uncommitted returns worker.Config.UncommittedBytes.
func (b Budget) Uncommitted(workers int) int { return int(b / 40 / Budget(workers)) }
