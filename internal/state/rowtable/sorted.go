package rowtable

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
)

// sortEntry locates a row during a sort. It caches eight bytes of the key, so that most comparisons don't touch the
// row.
type sortEntry struct {
	digits          uint64
	segment, offset uint32
}

// SortBytes is the memory that [Table.Sorted] needs for each row.
const SortBytes = 16

// Sorted returns the live rows of the oldest n segments in key order. The iterator is valid until the next write.
func (t *Table) Sorted(n int) iter.Seq[Row] {
	count := 0
	for range t.Oldest(n) {
		count++
	}
	entries := make([]sortEntry, 0, count)
	for i, segment := range t.segments[:min(n, len(t.segments))] {
		for offset := 0; offset < len(segment); {
			e := decode(segment[offset:])
			if !e.replaced() {
				entries = append(entries, sortEntry{digitsAt(e.Key(), 0), uint32(i), uint32(offset)})
			}
			offset += e.size
		}
	}
	return t.inKeyOrder(entries)
}

// inKeyOrder sorts the entries, whose digits must hold the first bytes of their keys, and returns their rows.
func (t *Table) inKeyOrder(entries []sortEntry) iter.Seq[Row] {
	t.sortFrom(entries, 0)
	return func(yield func(Row) bool) {
		for batch := range slices.Chunk(entries, PrefetchKeys) {
			var rows [PrefetchKeys]Row
			for i, e := range batch { // the CPU overlaps these loads; see Prefetch
				rows[i] = t.rowOf(e)
			}
			for _, row := range rows[:len(batch)] {
				if !yield(row) {
					return
				}
			}
		}
	}
}

func (t *Table) rowOf(e sortEntry) Row { return decode(t.segments[e.segment][e.offset:]).Row }

// sortFrom sorts entries whose keys share their first depth bytes. Each entry's digits must hold the next eight
// bytes. For runs of entries that tie on those bytes too, such as the keys of one window, it recurses on the
// following eight.
func (t *Table) sortFrom(entries []sortEntry, depth int) {
	const fewEntries, deepest = 8, 64
	slices.SortFunc(entries, func(a, b sortEntry) int { return cmp.Compare(a.digits, b.digits) })
	for len(entries) > 0 {
		n := 1
		for n < len(entries) && entries[n].digits == entries[0].digits {
			n++
		}
		equal := entries[:n]
		entries = entries[n:]
		if n <= fewEntries || depth >= deepest {
			slices.SortFunc(equal, func(a, b sortEntry) int { return bytes.Compare(t.rowOf(a).Key(), t.rowOf(b).Key()) })
			continue
		}
		for i, e := range equal {
			equal[i].digits = digitsAt(t.rowOf(e).Key(), depth+8)
		}
		t.sortFrom(equal, depth+8)
	}
}

// digitsAt returns key[at:at+8] as a big-endian number, padded with zeros.
func digitsAt(key []byte, at int) uint64 {
	var digits [8]byte
	copy(digits[:], key[min(at, len(key)):])
	return binary.BigEndian.Uint64(digits[:])
}
