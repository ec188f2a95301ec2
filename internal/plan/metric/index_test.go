package metric

import (
	"testing"

	"pgregory.net/rapid"
)

// hashesBySlot implements Table.
type hashesBySlot map[int32]uint64

func (h hashesBySlot) HashAt(slot int32) (uint64, bool) { return h[slot], h[slot] != 0 }

func TestIndexEqualsAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var index Index
		hashes := hashesBySlot{}
		slots := map[uint64]int32{}
		largest := rapid.Uint64Range(1, 200).Draw(t, "largest hash")
		for range 300 {
			hash := rapid.Uint64Range(1, largest).Draw(t, "hash")
			want, known := slots[hash]
			if slot, found := index.Find(hashes, hash); found != known || (found && slot != want) {
				t.Fatalf("Find(%x) = %d, %t, want %d, %t", hash, slot, found, want, known)
			}
			if !known {
				for hashes[want] != 0 {
					want++
				}
				hashes[want] = hash
				slots[hash] = want
				index.Add(hashes, want)
			} else if rapid.Bool().Draw(t, "remove") {
				index.Remove(hashes, want)
				delete(hashes, want)
				delete(slots, hash)
			}
			if index.Len() != len(slots) {
				t.Fatalf("Len() = %d, want %d", index.Len(), len(slots))
			}
		}
	})
}

func TestIndexNeedsAtMostTenBytesPerSeries(t *testing.T) {
	var index Index
	hashes := hashesBySlot{}
	for slot := range int32(20_000) {
		hashes[slot] = uint64(slot) + 1
		index.Add(hashes, slot)
		if size := cap(index.tags) + 4*cap(index.slots); size > 100+10*index.Len() {
			t.Fatalf("%d series take %d bytes", index.Len(), size)
		}
	}
	for slot, hash := range hashes {
		if got, found := index.Find(hashes, hash); !found || got != slot {
			t.Fatalf("Find(%d) = %d, %t, want %d", hash, got, found, slot)
		}
	}
}
