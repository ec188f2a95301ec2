package rowtable

import (
	"bytes"
	"encoding/binary"
	"errors"
	"iter"
	"sync"
)

// SegmentBytes is the size of a segment. A larger row has a segment of its own. A segment is a list of
//
//	| flags (1) | key size (uvarint) | value size (uvarint) | key | value |
//
// Stores save segments, so the format must not change.
const SegmentBytes = 1 << offsetBits

const (
	flagDeleted  = 1 << iota
	flagReplaced // the entry isn't a key's current row
	// These flags mark entries written by Forget and ForgetBefore. Such entries also have flagReplaced set.
	flagForget
	flagForgetBefore
)

const (
	// segmentOverhead is added to [Table.Garbage] for each segment. Many small segments therefore look like a lot of
	// garbage, which prompts the table's owner to compact them. That also keeps the segment count within segmentBits.
	segmentOverhead = 512
	maxHeaderSize   = 1 + 2*binary.MaxVarintLen32
)

// entry is a row in its segment.
type entry struct {
	Row
	flags *byte
	size  int
}

func (e entry) replaced() bool { return *e.flags&flagReplaced != 0 }

// decode returns the entry at the beginning of b, or a zero entry if it is incomplete.
func decode(b []byte) entry {
	keySize, n := binary.Uvarint(b[1:])
	valueSize, m := binary.Uvarint(b[1+max(n, 0):])
	start := 1 + n + m
	if rest := uint64(len(b) - start); n <= 0 || m <= 0 || keySize > rest || valueSize > rest-keySize {
		return entry{}
	}
	end := start + int(keySize+valueSize)
	return entry{Row{b[start:end:end], uint32(keySize), b[0]&flagDeleted != 0}, &b[0], end}
}

// append adds a row to the last segment.
func (t *Table) append(hash uint32, key, value []byte, flags byte) slot {
	last, size := len(t.segments)-1, maxHeaderSize+len(key)+len(value)
	if last < 0 || t.first+uint64(last) < t.sealed || len(t.segments[last])+size > SegmentBytes {
		t.roll(size)
		last++
	}
	offset := len(t.segments[last])
	s := append(t.segments[last], flags)
	s = binary.AppendUvarint(s, uint64(len(key)))
	s = binary.AppendUvarint(s, uint64(len(value)))
	s = append(append(s, key...), value...)
	t.segments[last] = s
	t.used += len(s) - offset
	if flags&flagReplaced == 0 {
		t.live += len(s) - offset
	}
	return newSlot(hash, t.first+uint64(last), offset)
}

// spareSegments recycles segments from tables that were reset. The garbage collector empties the pool after a burst
// of writes.
var spareSegments = sync.Pool{New: func() any { return new([SegmentBytes]byte) }}

// roll starts a new segment with room for a row of the given size.
func (t *Table) roll(size int) {
	if last := len(t.segments) - 1; last >= 0 && cap(t.segments[last])-len(t.segments[last]) > SegmentBytes/4 {
		t.segments[last] = bytes.Clone(t.segments[last]) // free the unused capacity, which Bytes wouldn't account for
	}
	if size > SegmentBytes {
		t.segments = append(t.segments, make([]byte, 0, size))
		return
	}
	t.segments = append(t.segments, spareSegments.Get().(*[SegmentBytes]byte)[:0])
}

// Segments returns the range of segment numbers in use, [first, next).
func (t *Table) Segments() (first, next uint64) { return t.first, t.first + uint64(len(t.segments)) }

// Segment returns the bytes of a segment. They are valid until the next write.
func (t *Table) Segment(number uint64) []byte { return t.segments[number-t.first] }

// Seal directs all further writes to new segments. Saved copies of the existing segments therefore stay valid, and
// only later segments need to be saved next time.
func (t *Table) Seal() { _, t.sealed = t.Segments() }

// StartAt sets the number of the first segment of an empty table.
func (t *Table) StartAt(number uint64) { t.first = number }

// Restore appends a copy of a sealed segment. After an error, the table cannot be used.
func (t *Table) Restore(segment []byte) error {
	segment = bytes.Clone(segment)
	_, number := t.Segments()
	t.segments = append(t.segments, segment)
	t.used += len(segment)
	t.Seal()
	for offset := 0; offset < len(segment); {
		e := decode(segment[offset:])
		if e.flags == nil || offset >= SegmentBytes {
			return errors.New("rowtable: invalid segment")
		}
		switch {
		case *e.flags&flagForget != 0:
			t.forgetKey(e.Key())
		case *e.flags&flagForgetBefore != 0:
			t.forgetBefore(e.Key())
		case !e.replaced():
			t.index.reserve()
			hash := hashOf(e.Key())
			s, old := t.find(e.Key(), hash)
			t.succeed(e.Key(), old)
			*s = newSlot(hash, number, offset)
			t.live += e.size
		}
		offset += e.size
	}
	return nil
}

// Oldest returns the current rows of the oldest n segments.
func (t *Table) Oldest(n int) iter.Seq[Row] {
	return func(yield func(Row) bool) {
		for i := range min(n, len(t.segments)) {
			for offset := 0; offset < len(t.segments[i]); {
				e := decode(t.segments[i][offset:])
				if !e.replaced() && !yield(e.Row) {
					return
				}
				offset += e.size
			}
		}
	}
}

// Drop removes the oldest n segments and forgets their keys. If keep is set, it moves their live rows to the newest
// segment instead of forgetting them.
func (t *Table) Drop(n int, keep bool) {
	t.detachRanges()
	if n >= len(t.segments) {
		n = len(t.segments)
		t.Seal()
	}
	if n == len(t.segments) && !keep { // nothing remains, so there is no need to look up each row
		t.index = index{}
		t.segments = nil
		t.first = t.sealed
		t.used = 0
		t.live = 0
		if t.order != nil {
			t.order = new(order)
		}
		return
	}
	for range n {
		segment := t.segments[0]
		number := t.first
		t.segments[0] = nil
		t.segments = t.segments[1:]
		t.first++
		t.used -= len(segment)
		for offset := 0; offset < len(segment); {
			e := decode(segment[offset:])
			if !e.replaced() {
				hash := hashOf(e.Key())
				at := t.index.search(hash, newSlot(hash, number, offset))
				t.live -= e.size
				if keep {
					t.index.slots[at] = t.append(hash, e.Key(), e.Value(), *e.flags)
				} else {
					t.index.remove(at)
					if t.order != nil {
						t.order.remove(e.Key())
					}
				}
			}
			offset += e.size
		}
	}
	t.index.shrink()
}
