package badger

import (
	"cmp"
	"slices"
)

// This file divides Config.MemoryBytes. The package comment gives the rules.

// bufferBudget returns the memory that is left for the write buffers.
func (b *Backend) bufferBudget() int64 {
	if b.config.bufferBytes > 0 {
		return b.config.bufferBytes
	}
	left := b.config.MemoryBytes - b.databases.Load()
	if b.restores.Load() > 0 {
		left -= b.config.MemoryBytes / 4
	}
	return max(left, b.config.MemoryBytes/8)
}

// runBudget returns the memory in which one restore sorts.
func (b *Backend) runBudget() int64 {
	return max(smallestRun, b.config.MemoryBytes/4/max(1, b.restores.Load()))
}

// overBudget reports whether a write buffer must shrink.
func (b *Backend) overBudget() bool { return b.buffered.Load() > b.bufferBudget() }

// candidate is a store with the size of its write buffer.
type candidate struct {
	*engine
	size int64
}

// largeStores returns the open stores that have a database or are large enough to get one, the one with
// the largest buffer first.
func (b *Backend) largeStores() (large []candidate) {
	// A smaller buffer needs less memory than the database that would replace it. With a tiny budget, the
	// first database exceeds it in any case.
	worthIt := min(memoryOf(smallestMemtable), cmp.Or(b.config.bufferBytes, b.config.MemoryBytes)/8)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.open {
		if e == nil {
			continue
		}
		if size := e.buffered.Load(); e.onDisk.Load() || size > worthIt {
			large = append(large, candidate{e, size})
		}
	}
	slices.SortFunc(large, func(x, y candidate) int { return cmp.Compare(y.size, x.size) })
	return large
}

// trim brings the write buffers of all stores within their budget, after a write to e. The caller
// holds e.writing.
func (e *engine) trim() error {
	for e.count(); e.buffered.Load() > e.maxBuffer; {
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
	if len(large) == 0 || large[0].size == 0 {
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
			if c.writing.Unlock(); shrunk {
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

// addDatabase chooses the size of the memtables of a new database, and counts its memory. peers is the
// number of databases to expect, and smallest a size that its files require.
func (b *Backend) addDatabase(peers int, smallest int64) (memtable int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	budget := b.config.MemoryBytes
	share := min(budget/3*2/int64(max(1, peers)), budget/8*7-b.databases.Load())
	memtable = smallestMemtable
	for memtable < largestMemtable && (memtable < smallest || memoryOf(2*memtable) <= share) {
		memtable *= 2
	}
	if b.databases.Add(memoryOf(memtable)) > budget {
		b.warnOfMemory()
	}
	b.memtables += memtablesOf(memtable)
	b.hold(b.memtables)
	return memtable
}

// removeDatabase undoes addDatabase.
func (b *Backend) removeDatabase(memtable int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.databases.Add(-memoryOf(memtable))
	if b.memtables -= memtablesOf(memtable); b.held > b.memtables {
		b.hold(b.memtables)
	}
}
