package metric

import (
	"testing"

	"pgregory.net/rapid"
)

func TestIndexEqualsAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var index Index
		hashes := map[int32]uint64{}
		slots := map[uint64]int32{}
		for range 100 {
			hash := rapid.Uint64Range(1, 3).Draw(t, "upper half")<<32 | rapid.Uint64Range(0, 3).Draw(t, "lower half")
			want, known := slots[hash]
			if slot, found := index.Find(hash, func(slot int32) bool { return hashes[slot] == hash }); found != known || (found && slot != want) {
				t.Fatalf("Find(%x) = %d, %t, want %d, %t", hash, slot, found, want, known)
			}
			if !known {
				for hashes[want] != 0 {
					want++
				}
				hashes[want] = hash
				slots[hash] = want
				index.Add(hash, want)
			} else if rapid.Bool().Draw(t, "remove") {
				delete(hashes, want)
				delete(slots, hash)
				index.Remove(hash)
			}
			if index.Len() != len(slots) {
				t.Fatalf("Len() = %d, want %d", index.Len(), len(slots))
			}
		}
	})
}
