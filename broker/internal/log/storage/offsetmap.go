package storage

import (
	"crypto/sha256"
	"encoding/binary"
)

// offsetMap maps each key to its latest offset, for compaction. Keys are stored as the first 16 bytes of their
// SHA-256 hash, so an entry takes 24 bytes and clients can't craft collisions. The map uses open addressing with
// linear probing.
type offsetMap struct {
	slots []offsetSlot
	count int
	limit int // number of entries at which the map is full
}

// offsetSlot stores a key's hash and its offset plus one, so that 0 marks a free slot.
type offsetSlot struct {
	high, low uint64
	offset    int64
}

const offsetSlotBytes = 24

// newOffsetMap returns a map sized for the given number of keys, within a memory limit in bytes. factor is the
// maximum load factor.
func newOffsetMap(keys, bytes int64, factor float64) *offsetMap {
	slots := max(min(bytes/offsetSlotBytes, int64(float64(keys)/factor)+2), 2)
	return &offsetMap{slots: make([]offsetSlot, slots), limit: max(int(float64(slots)*factor), 1)}
}

func (m *offsetMap) fits(n int) bool { return m.count+n <= m.limit }

func (m *offsetMap) find(key []byte) *offsetSlot {
	sum := sha256.Sum256(key)
	high, low := binary.BigEndian.Uint64(sum[:]), binary.BigEndian.Uint64(sum[8:])
	for i := high % uint64(len(m.slots)); ; i = (i + 1) % uint64(len(m.slots)) {
		s := &m.slots[i]
		if s.offset == 0 {
			s.high = high
			s.low = low
			return s
		}
		if s.high == high && s.low == low {
			return s
		}
	}
}

// put sets a key's offset. The caller must have checked that it fits.
func (m *offsetMap) put(key []byte, offset int64) {
	s := m.find(key)
	if s.offset == 0 {
		m.count++
	}
	s.offset = offset + 1
}

// get returns a key's latest offset, or -1.
func (m *offsetMap) get(key []byte) int64 { return m.find(key).offset - 1 }

// grow enlarges an empty map to n keys, for a batch that does not fit.
func (m *offsetMap) grow(n int) {
	*m = offsetMap{slots: make([]offsetSlot, n+n/4+2), limit: n}
}
