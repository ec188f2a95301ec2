package metric

// Index finds a series by its hash in a table whose slots are numbered from 0. The zero value is empty. It is not safe for
// concurrent use, not even [Index.Find].
//
// A map from hashes to slots would do the same. But with a million series, it takes half as much memory as the series themselves, and
// each lookup misses the caches of the processor several times. So the index does two things:
//
//   - Senders repeat their series in the same order, and new series get adjacent slots. So it first tries the slot after the last one.
//   - The table has the hashes anyway, so the map has only their upper halves. The few series that share a half are in a second map.
type Index struct {
	short map[uint32]int32
	full  map[uint64]int32
	next  int32
}

// Len returns the number of series.
func (x *Index) Len() int { return len(x.short) + len(x.full) }

// Find returns the slot of a series. has reports whether a slot has that series. It can be asked about the slot after the last one.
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

// Add adds a series that the index does not have.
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

// Remove removes a series that the index has.
func (x *Index) Remove(hash uint64) {
	if _, has := x.full[hash]; has {
		delete(x.full, hash)
	} else {
		delete(x.short, uint32(hash>>32))
	}
}
