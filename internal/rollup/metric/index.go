package metric

// Index maps series hashes to slots in the caller's table, numbered from 0. The zero value is an empty index. It is
// not safe for concurrent use, and even [Index.Find] modifies it.
//
// A plain map would work, but with a million series it takes half as much memory as the series themselves, and each
// lookup causes several CPU cache misses. Index uses two optimizations:
//
//   - Senders repeat their series in the same order, and new series get adjacent slots. So Find first tries the slot
//     after its previous result.
//   - The table already stores the full hashes, so the main map is keyed by only the upper 32 bits. The few
//     collisions go into a second map.
type Index struct {
	short map[uint32]int32
	full  map[uint64]int32
	next  int32
}

// Len returns the number of series.
func (x *Index) Len() int { return len(x.short) + len(x.full) }

// Find returns a series' slot. The callback must report whether a given slot holds that series, and may be passed a
// slot just past the end of the table.
func (x *Index) Find(hash uint64, has func(slot int32) bool) (slot int32, found bool) {
	slot, found = x.next, true
	if !has(slot) {
		if slot, found = x.short[uint32(hash>>32)]; !found || !has(slot) {
			slot, found = x.full[hash]
		}
	}
	if found {
		x.next = slot + 1
	}
	return slot, found
}

// Add adds a series, which must not already be in the index.
func (x *Index) Add(hash uint64, slot int32) {
	if x.short == nil {
		x.short = map[uint32]int32{}
		x.full = map[uint64]int32{}
	}
	if _, taken := x.short[uint32(hash>>32)]; taken {
		x.full[hash] = slot
	} else {
		x.short[uint32(hash>>32)] = slot
	}
}

// Remove removes a series, which must be in the index.
func (x *Index) Remove(hash uint64) {
	if _, has := x.full[hash]; has {
		delete(x.full, hash)
	} else {
		delete(x.short, uint32(hash>>32))
	}
}
