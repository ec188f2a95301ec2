package task

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/mutant"
)

// This file lets more records wait for their turn than fit into memory.
//
// A full sorter cuts the later half of its entries into blocks and writes them to a [Spill]. Each block stays in the sorter as one
// entry with the turn of its first record, and is read back when that is the next one. Blocks are entries like any other, so they can
// be spilled in turn, and the memory is bounded however long the backlog is.
//
// If the writers are only apart in time, each record is written once. If many blocks cover the same time, they do not all fit. The
// sorter then spills again what it has read back, now merged into blocks that each cover less time. So the number of times that a
// record is written grows with the logarithm of the backlog at worst.
//
// Nothing in a spill has to survive the task, because the topic still has the records.

// Spill keeps blocks for a while, usually on disk. Only one goroutine uses it. Its errors wrap state.ErrDamaged or state.ErrNoSpace if
// a new attempt can succeed.
type Spill interface {
	// Put copies a block, and returns a number that is not negative.
	Put(block []byte) (at int64, err error)
	// Take removes a block and returns it unchanged. The result is valid until the next call.
	Take(at int64) ([]byte, error)
	// Clear removes all blocks and releases their resources.
	Clear()
}

// MemorySpill is a [Spill] for tests.
type MemorySpill struct {
	blocks map[int64][]byte
	// Written is the number of bytes of all blocks so far.
	Written int64
}

// Put implements Spill, as do the methods after it.
func (m *MemorySpill) Put(block []byte) (int64, error) {
	if m.blocks == nil {
		m.blocks = map[int64][]byte{}
	}
	m.Written += int64(len(block))
	m.blocks[m.Written] = slices.Clone(block)
	return m.Written, nil
}

func (m *MemorySpill) Take(at int64) ([]byte, error) {
	defer delete(m.blocks, at)
	return m.blocks[at], nil
}

func (m *MemorySpill) Clear() { m.blocks = nil }

// room is what the sorters of a task share.
type room struct {
	// limit is Config.SortBytes.
	limit int
	spill Spill
	// err is the first error of the spill. The sorters have lost records then, so the task must neither continue nor commit.
	err error
}

// largestBlock limits the memory of the entries of a block. Larger ones would not be faster.
const largestBlock = 256 << 10

// makeRoom spills the later half of the entries if they exceed the limit. A block has at least two, so there are fewer afterwards.
func (s *sorter) makeRoom() {
	if s.room.limit == 0 || s.bytes <= s.room.limit || len(s.heap) < 4 || s.room.err != nil {
		return
	}
	slices.SortFunc(s.heap, func(a, b *waiting) int { return a.compare(&b.turn) })
	later := s.heap[len(s.heap)/2:]
	kept := s.heap[:len(s.heap)/2]
	var buffer []byte
	for len(later) > 0 {
		block := &waiting{turn: later[0].turn, oldest: later[0].oldest, size: len(later[0].Path) + waitingOverhead}
		n, size := 0, 0
		for buffer = buffer[:0]; n < len(later) && (n < 2 || n == len(later)-1 || size < min(s.room.limit/8, largestBlock)); n++ {
			if later[n].oldest.offset < block.oldest.offset && !mutant.Is(mutant.BlockHidesOldest) {
				block.oldest = later[n].oldest
			}
			buffer, size = later[n].appendTo(buffer), size+later[n].size
		}
		var err error
		if block.block, err = s.room.spill.Put(buffer); err != nil {
			s.room.err = fmt.Errorf("more records wait for their turn than fit into memory, and writing them to disk failed: %w", err)
			return
		}
		kept, later, s.bytes = append(kept, block), later[n:], s.bytes+block.size-size
	}
	clear(s.heap[len(kept):])
	clear(s.ages)
	s.heap, s.ages = kept, append(s.ages[:0], kept...) // a sorted list is a heap
	slices.SortFunc(s.ages, func(a, b *waiting) int { return int(min(1, max(-1, a.oldest.offset-b.oldest.offset))) })
	for i, w := range s.ages {
		w.index = i
	}
}

// load reads the entries of a block back.
func (s *sorter) load(block *waiting) {
	rest, err := s.room.spill.Take(block.block)
	if err != nil {
		s.room.err = fmt.Errorf("read the records that wait on disk for their turn: %w", err)
	}
	for d := (entryDecoder{rest: rest}); err == nil && len(d.rest) > 0; {
		s.push(d.next())
	}
}

// appendTo appends an entry to a block, as varints and bytes with their lengths.
func (w *waiting) appendTo(b []byte) []byte {
	before, r, behind := &w.oldest.before, &w.record[0], int64(0)
	if before.Behind {
		behind = 1
	}
	for _, n := range [...]int64{
		w.Time, int64(w.Rank), int64(w.Partition), w.Offset, w.offset, int64(w.origin), w.block, w.oldest.offset - w.offset, w.oldest.time - w.Time,
		before.Time, before.Jump, before.Promise, before.Disorder, behind, r.Timestamp - w.Time, int64(len(r.Headers)),
	} {
		b = binary.AppendVarint(b, n)
	}
	b = appendBytes(appendBytes(appendBytes(b, []byte(w.Path)), r.Key), r.Value)
	for _, h := range r.Headers {
		b = appendBytes(appendBytes(b, []byte(h.Key)), h.Value)
	}
	return b
}

func appendBytes(dst, b []byte) []byte {
	if b == nil {
		return binary.AppendVarint(dst, -1)
	}
	return append(binary.AppendVarint(dst, int64(len(b))), b...)
}

// entryDecoder is the reverse of [waiting.appendTo]. It checks nothing, because a spill detects damage.
type entryDecoder struct {
	rest    []byte
	headers []plan.Header // reused
}

func (d *entryDecoder) number() int64 {
	n, size := binary.Varint(d.rest)
	d.rest = d.rest[size:]
	return n
}

func (d *entryDecoder) bytes() (b []byte) {
	if n := d.number(); n >= 0 {
		b, d.rest = d.rest[:n], d.rest[n:]
	}
	return b
}

func (d *entryDecoder) next() *waiting {
	p := turn{plan.Turn{Time: d.number(), Rank: int32(d.number()), Partition: int32(d.number()), Offset: d.number()}, d.number()}
	origin, block := plan.Origin(d.number()), d.number()
	oldest := age{offset: p.offset + d.number(), time: p.Time + d.number()}
	before := &oldest.before
	before.Time, before.Jump, before.Promise, before.Disorder, before.Behind = d.number(), d.number(), d.number(), d.number(), d.number() != 0
	r := plan.Record{Offset: p.offset, Timestamp: p.Time + d.number()}
	headers := d.number()
	p.Path, r.Key, r.Value = string(d.bytes()), d.bytes(), d.bytes()
	for d.headers = d.headers[:0]; headers > 0; headers-- {
		d.headers = append(d.headers, plan.Header{Key: string(d.bytes()), Value: d.bytes()})
		r.Headers = d.headers
	}
	w := copyOf(&r, p)
	w.origin, w.block, w.oldest = origin, block, oldest
	return w
}
