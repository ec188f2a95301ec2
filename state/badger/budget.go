package badger

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/state/rowtable"
)

// This file divides Config.MemoryBytes. The package comment gives the rules.

// bufferBudget returns the memory that is left for the write buffers.
func (b *Backend) bufferBudget() int64 {
	if b.config.bufferBytes > 0 {
		return b.config.bufferBytes
	}
	return max(b.config.MemoryBytes/4*3-b.databases.Load(), b.config.MemoryBytes/8)
}

// memoryOfRun returns the memory of an open run with this number of files. Most of it are Badger's goroutines and channels.
func memoryOfRun(files int) int64 { return 192<<10 + int64(files)*(2<<10) }

// hasManyRuns reports whether the open runs take too much memory from the write buffers.
func (b *Backend) hasManyRuns() bool { return b.databases.Load() > b.config.MemoryBytes/4 }

// tableBytes returns the size of Badger's tables.
func (b *Backend) tableBytes() int64 { return min(max(b.config.MemoryBytes/128, 512<<10), 4<<20) }

// writers returns the number of spills and of merges that may run at the same time. They get a sixth of the memory. Badger
// builds a table in a buffer of more than twice its size, and its index in one of 3 MiB. A writer fills one table while another
// goes to the disk.
func (b *Backend) writers() (spills, merges int) {
	n := int(b.config.MemoryBytes / 6 / (5*b.tableBytes() + 3<<20))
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

// candidate is a store with the size of its write buffer.
type candidate struct {
	*engine
	size int64
}

// largeStores returns the open stores whose buffers are large enough to be spilled, the one with the largest first.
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

// shrinkLargest shrinks one of the largest write buffers, and reports whether it could. That is often the
// buffer of another store, because an idle store would never give up its memory by itself. It does not
// wait for a store that is being written, which trims the buffers after its own write.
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
			// An error concerns the other store, whose next write reports it if it lasts.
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
	b.config.Logger.Warn().Int64("budget", b.config.MemoryBytes).Int64("needed", b.databases.Load()+b.buffered.Load()).
		Msg("the stores of this process need more memory than their budget: raise MemoryBytes or run more processes")
}

// addDatabase counts the memory of a run that was opened.
func (b *Backend) addDatabase(memory int64) {
	if b.databases.Add(memory) > b.config.MemoryBytes/8*5 { // the buffers cannot give up more
		b.warnOfMemory()
	}
}
