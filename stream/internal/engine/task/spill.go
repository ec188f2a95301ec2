package task

import (
	"cmp"
	"fmt"
	"slices"
)

// If one upstream task is far ahead of another, more records wait in a sorter than fit into memory.
//
// A full sorter cuts the later half of its entries into blocks and writes them to a [Spill]. Each block stays in the
// sorter as a single entry, and is read back when that entry becomes the earliest. Entries for blocks can be spilled
// like any others, so memory is bounded however long the backlog is.
//
// If the writers are merely apart in time, each record is spilled once. If many blocks cover the same time, they don't
// all fit when they are read back. The sorter then spills their records again, in blocks that each cover less time. So
// at worst, the number of writes per record grows with the logarithm of the backlog.
//
// Nothing in a spill has to outlive the task, because the topic still has the records.

// Spill stores blocks temporarily, usually on disk. Only one goroutine uses it. Its errors wrap state.ErrDamaged or
// state.ErrNoSpace if a new attempt can succeed.
type Spill interface {
	// Put copies a block, and returns an ID for it.
	Put(block []byte) (id int64, err error)
	// Take removes a block and returns it unchanged. The result is valid until the next call.
	Take(id int64) ([]byte, error)
	// Clear removes all blocks and releases their resources.
	Clear()
}

// MemorySpill is a [Spill] for tests.
type MemorySpill struct {
	blocks map[int64][]byte
	// Written is the total size in bytes of all blocks so far.
	Written int64
}

// Put implements Spill.
func (m *MemorySpill) Put(block []byte) (int64, error) {
	if m.blocks == nil {
		m.blocks = map[int64][]byte{}
	}
	m.Written += int64(len(block))
	m.blocks[m.Written] = slices.Clone(block)
	return m.Written, nil
}

// Take implements Spill.
func (m *MemorySpill) Take(id int64) ([]byte, error) {
	block := m.blocks[id]
	delete(m.blocks, id)
	return block, nil
}

// Clear implements Spill.
func (m *MemorySpill) Clear() { m.blocks = nil }

// sortMemory says how many bytes a sorter may keep in memory, or 0 for no limit, and where the rest goes.
type sortMemory struct {
	limit int
	spill Spill
}

const (
	// maxBlockBytes limits the memory that a block's entries need. Larger blocks would not be faster.
	maxBlockBytes = 256 << 10
	// minBlockEntries makes sure that each block reduces the number of entries.
	minBlockEntries = 2
)

// spillIfFull spills the later half of the entries if the sorter exceeds its limit.
func (s *sorter) spillIfFull() error {
	isFull := s.memory.limit > 0 && s.bytes > s.memory.limit
	half := s.count / 2
	if !isFull || half < minBlockEntries {
		return nil
	}
	entries := make([]*entry, s.count)
	for i := range entries {
		entries[i] = s.pop()
	}

	// Reinsert the remaining entries in offset order, so that they form long chains again.
	slices.SortFunc(entries[:half], func(a, b *entry) int { return cmp.Compare(a.oldest.offset, b.oldest.offset) })
	for _, e := range entries[:half] {
		s.push(e)
	}
	var encoder blockEncoder
	for later := entries[half:]; len(later) > 0; {
		n := s.blockLength(later)
		id, err := s.memory.spill.Put(encoder.encode(later[:n]))
		if err != nil {
			return fmt.Errorf("the records waiting to be sorted don't fit in memory, and writing them to disk failed: %w", err)
		}
		s.push(newBlockEntry(id, later[:n]))
		later = later[n:]
	}
	return nil
}

// blockLength returns how many of the entries go into the next block.
func (s *sorter) blockLength(entries []*entry) int {
	room := min(s.memory.limit/8, maxBlockBytes)
	for n, e := range entries {
		canCut := n >= minBlockEntries && len(entries)-n >= minBlockEntries
		if room <= 0 && canCut {
			return n
		}
		room -= e.size
	}
	return len(entries)
}

// newBlockEntry returns the entry that stands for a block of sorted entries.
func newBlockEntry(id int64, entries []*entry) *entry {
	first := entries[0]
	block := &entry{
		key:     first.key,
		oldest:  first.oldest,
		isBlock: true,
		blockID: id,
		size:    len(first.key.Turn.Path) + entryOverhead,
	}
	for _, e := range entries {
		if e.oldest.offset < block.oldest.offset {
			block.oldest = e.oldest
		}
	}
	return block
}

// loadBlock reads a block's entries back into the sorter.
func (s *sorter) loadBlock(block *entry) error {
	data, err := s.memory.spill.Take(block.blockID)
	if err == nil {
		err = decodeBlock(data, s.push)
	}
	if err != nil {
		return fmt.Errorf("read spilled records from disk: %w", err)
	}
	return s.spillIfFull()
}
