package task

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan/varint"
)

// If one upstream task is far ahead of another, more records wait in a sorter than fit into memory.
//
// A full sorter merges its chains, cuts the later entries into blocks, and writes those to a [Spill]. A block is simply
// the buffer of a chain. It stays in the sorter as a single entry, and is read back when that entry becomes the earliest.
// Entries for blocks can be spilled like any others, so memory is bounded however long the backlog is.
//
// Chains are merged first because they may be too short to be worth a write, or mostly processed. In those cases, merging
// alone can free enough memory, and nothing is written.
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
	// maxBlockBytes is a little less than a buffer's size, so that the entry that exceeds it usually fits too. Larger
	// blocks would not be faster.
	maxBlockBytes = 60 << 10
	// minBlockEntries makes sure that each block reduces the number of entries.
	minBlockEntries = 2
)

// blockBytes returns the size at which a block is complete, and at which chains stop growing.
func (m sortMemory) blockBytes() int {
	if m.limit == 0 {
		return maxBlockBytes
	}
	return min(m.limit/8, maxBlockBytes)
}

// spillIfFull merges all chains if the sorter exceeds its limit. It keeps the earliest entries in half of its memory,
// and spills the rest.
//
// One of the earliest records may be so large that it exceeds the limit by itself. Merging can't change that, and would
// then be repeated for every new record. So the sorter must also have grown by a quarter of its limit.
func (s *sorter) spillIfFull() error {
	if s.memory.limit == 0 || s.bytes <= max(s.memory.limit, s.leastBytes+s.memory.limit/4) {
		return nil
	}
	full := *s
	*s = sorter{memory: full.memory}
	block := make([]byte, 0, 2*s.memory.blockBytes())
	for !full.isEmpty() {
		var err error
		if s.bytes <= s.memory.limit/2 || full.hasOneEntry() {
			err = s.keepEarliestOf(&full)
		} else {
			err = s.spillEarliestOf(&full, block)
		}
		if err != nil {
			return err
		}
	}
	s.leastBytes = s.bytes
	return nil
}

func (s *sorter) hasOneEntry() bool { return len(s.chains) == 1 && !s.chains[0].hasMore() }

// earliestWithOldest returns the earliest entry, after giving it the restart point of the sorter's oldest record.
//
// Merging mixes the offsets, but a chain's head has to speak for the whole chain. If the records leave in the offset
// order 8 7 9, they get the restart points 7 7 9. That is right for as long as each of them waits, because 8 leaves
// before 7.
func (s *sorter) earliestWithOldest() *entry {
	top := s.chains[0]
	top.head.oldest = *top.oldestInSubtree
	return &top.head
}

// keepEarliestOf moves another sorter's earliest entry to s.
func (s *sorter) keepEarliestOf(full *sorter) error {
	if err := s.push(full.earliestWithOldest()); err != nil {
		return err
	}
	return full.pop()
}

// spillEarliestOf moves another sorter's earliest entries to a block, and adds an entry for that block to s. block is
// an empty scratch buffer.
func (s *sorter) spillEarliestOf(full *sorter, block []byte) error {
	first := full.earliestWithOldest()
	standIn := entry{key: first.key, oldest: first.oldest, isBlock: true}
	for n := 0; !full.isEmpty() && (n < minBlockEntries || len(block) < s.memory.blockBytes()); n++ {
		block = varint.AppendField(block, s.pack(full.earliestWithOldest()))
		if err := full.pop(); err != nil {
			return err
		}
	}
	id, err := s.memory.spill.Put(block)
	if err != nil {
		return fmt.Errorf("the records waiting to be sorted don't fit in memory, and writing them to disk failed: %w", err)
	}
	standIn.blockID = id
	return s.push(&standIn)
}

// loadEarliest replaces the earliest entry, which stands for a block, with that block as a chain.
func (s *sorter) loadEarliest() error {
	block, err := s.memory.spill.Take(s.earliest().blockID)
	if err != nil {
		return fmt.Errorf("read spilled records from disk: %w", err)
	}
	if err := s.pop(); err != nil {
		return err
	}
	c := newChain(len(block))
	c.packed = append(c.packed, block...)
	if err := s.insert(c); err != nil {
		return err
	}
	return s.spillIfFull()
}
