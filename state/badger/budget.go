package badger

import (
	"cmp"
	"runtime"
	"slices"

	"github.com/leatlog/leat/internal/state/rowtable"
)

// This file divides Config.MemoryBytes among buffers, open runs and run writers. See the package comment for the
// rules.

// bufferBudget returns the memory that is left for the write buffers.
func (b *Backend) bufferBudget() int64 {
	if b.config.bufferBytes > 0 {
		return b.config.bufferBytes
	}
	return max(b.config.MemoryBytes/4*3-b.runMemory.Load(), b.config.MemoryBytes/8)
}

// memoryOfRun estimates the memory used by an open run, given the size of its table of contents on disk.
func memoryOfRun(tables, contentsBytes int) int64 { return int64(1<<10 + 64*tables + contentsBytes) }

// writerBytes is the memory for writing a run. Badger's builder needs twice a table's size, plus 3 MiB for its index.
// The writer then copies the table, and builds the hash index.
const writerBytes = 4*tableBytes + 3<<20

// writers returns how many spills and merges may run concurrently within a sixth of the memory budget.
func (b *Backend) writers() (spills, merges int) {
	n := min(int(b.config.MemoryBytes/6/writerBytes), 3*runtime.GOMAXPROCS(0)/2)
	merges = max(1, n/3)
	return max(1, n-merges), merges
}

// spillRows returns the number of rows that one spill may sort. All spills together get a twelfth of the memory.
func (b *Backend) spillRows() int64 {
	rows := b.config.MemoryBytes / 12 / int64(cap(b.spills)) / rowtable.SortBytes
	return min(max(rows, 16<<10), largestSpillRows)
}

// overBudget reports whether a write buffer must shrink.
func (b *Backend) overBudget() bool { return b.buffered.Load() > b.bufferBudget() }

// candidate is a store whose write buffer could be spilled. size is the buffer's size in bytes.
type candidate struct {
	*engine
	size int64
}

// largeStores returns the open stores whose buffers are worth spilling, largest buffer first.
func (b *Backend) largeStores() (large []candidate) {
	worthIt := min(smallestSpill, cmp.Or(b.config.bufferBytes, b.config.MemoryBytes)/8)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.open {
		if e == nil {
			continue
		}
		if size := e.buffered.Load(); size > worthIt {
			large = append(large, candidate{e, size})
		}
	}
	slices.SortFunc(large, func(x, y candidate) int { return cmp.Compare(y.size, x.size) })
	return large
}

// trim brings the write buffers of all stores within their budget, after a write to e. The caller
// holds e.writing.
func (e *engine) trim() error {
	for e.count(); e.buffered.Load() > rowtable.MaxBytes; {
		if err := e.shrink(); err != nil {
			return err
		}
	}
	for e.backend.overBudget() {
		if shrunk, err := e.shrinkLargest(); !shrunk || err != nil {
			return err
		}
	}
	return nil
}

// shrinkLargest shrinks one of the largest write buffers, and reports whether it succeeded. It considers all stores,
// because an idle store would never release memory on its own. It skips other stores that are being written, since
// their writers will call trim afterwards.
func (e *engine) shrinkLargest() (bool, error) {
	large := e.backend.largeStores()
	if len(large) == 0 {
		e.backend.warnOfMemory()
		return false, nil
	}
	for _, c := range large {
		switch {
		case c.size <= large[0].size/2:
			return false, nil
		case c.engine == e:
			return true, e.shrink()
		case c.writing.TryLock():
			// Ignore the other store's error. If the problem persists, that store's next write will report it.
			shrunk := !c.ended && c.failed == nil && c.shrink() == nil
			c.writing.Unlock()
			if shrunk {
				return true, nil
			}
		}
	}
	return false, nil
}

// warnOfMemory logs once that the stores need more than their budget.
func (b *Backend) warnOfMemory() {
	if b.warned.Swap(true) {
		return
	}
	b.config.Logger.Warn().Int64("budget", b.config.MemoryBytes).Int64("needed", b.runMemory.Load()+b.buffered.Load()).
		Msg("the stores of this process need more memory than their budget: raise MemoryBytes or run more processes")
}

// addRun charges a newly opened run's memory to the budget.
func (b *Backend) addRun(memory int64) {
	if b.runMemory.Add(memory) > b.config.MemoryBytes/8*5 { // beyond this, the buffers can't shrink enough to stay within the budget
		b.warnOfMemory()
	}
}
