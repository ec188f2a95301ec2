package badger

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/bits"

	"github.com/cespare/xxhash/v2"
)

// hashIndex finds the page that holds a key in one table. It takes the place of a Bloom filter and of Badger's Seek, so a
// lookup reads only a bucket and a page. It is an array of buckets, whose integers are little-endian:
//
//	bucket: | slot (4) | ... 15 slots ... | CRC-32C (4) |
//	slot:   | key's fingerprint (12 bits) | page's offset in the table (20 bits) |
//
// A page never starts at offset 0, so a slot of zeros is free. If a key's bucket is full, the key goes into the next one.
// About one in 200 absent keys matches another key's fingerprint, which costs a needless page read.
type hashIndex struct {
	buckets []byte
	// seed differs for each table. It is part of each checksum, so that a valid bucket in the wrong place is detected.
	seed uint32
}

const (
	slotBytes      = 4
	slotsPerBucket = 15
	bucketBytes    = slotsPerBucket*slotBytes + crc32.Size
	// keysPerBucket is the average. With fuller buckets, a lookup of an absent key would visit many of them.
	keysPerBucket = 11

	offsetBits      = 20
	fingerprintBits = 8*slotBytes - offsetBits
)

var errBucket = errors.New("a hash index doesn't match its checksum")

// hashedKey pairs a key with its hash, so that a lookup in several runs hashes the key only once.
type hashedKey struct {
	key  []byte
	hash uint64
}

func hashKey(key []byte) hashedKey { return hashedKey{key, xxhash.Sum64(key)} }

// fingerprint returns the hash's low bits. The high bits choose the bucket.
func (k hashedKey) fingerprint() uint32 { return uint32(k.hash) % (1 << fingerprintBits) }

// newHashIndex returns an empty index with room for a number of keys. Call seal after adding them.
func newHashIndex(keys int, seed uint32) hashIndex {
	return hashIndex{make([]byte, (keys/keysPerBucket+1)*bucketBytes), seed}
}

// firstBucket returns the position of the bucket in which the search for a key begins.
func (h hashIndex) firstBucket(k hashedKey) int {
	n, _ := bits.Mul64(k.hash, uint64(len(h.buckets)/bucketBytes))
	return int(n) * bucketBytes
}

func (h hashIndex) nextBucket(at int) int { return (at + bucketBytes) % len(h.buckets) }

// bucket returns the two parts of the bucket at a position.
func (h hashIndex) bucket(at int) (slots, checksum []byte) {
	b := h.buckets[at : at+bucketBytes]
	return b[:slotsPerBucket*slotBytes], b[slotsPerBucket*slotBytes:]
}

// checksum is never zero, so that a bucket which was overwritten with zeros can't pass for an empty one.
func (h hashIndex) checksum(at int, slots []byte) uint32 {
	return max(1, crc32.Update(h.seed+uint32(at), castagnoli, slots))
}

func (h hashIndex) add(k hashedKey, pageOffset int) {
	for at := h.firstBucket(k); ; at = h.nextBucket(at) {
		for slots, _ := h.bucket(at); len(slots) > 0; slots = slots[slotBytes:] {
			if binary.LittleEndian.Uint32(slots) == 0 {
				binary.LittleEndian.PutUint32(slots, k.fingerprint()<<offsetBits|uint32(pageOffset))
				return
			}
		}
	}
}

// seal writes the checksums.
func (h hashIndex) seal() {
	for at := 0; at < len(h.buckets); at += bucketBytes {
		slots, checksum := h.bucket(at)
		binary.LittleEndian.PutUint32(checksum, h.checksum(at, slots))
	}
}

// appendPages appends the offsets of the pages that may hold a key. There is rarely more than one.
func (h hashIndex) appendPages(offsets []int, k hashedKey) ([]int, error) {
	fingerprint := k.fingerprint()
	for at := h.firstBucket(k); ; at = h.nextBucket(at) {
		slots, checksum := h.bucket(at)
		if binary.LittleEndian.Uint32(checksum) != h.checksum(at, slots) {
			return nil, errBucket
		}
		for ; len(slots) > 0; slots = slots[slotBytes:] {
			slot := binary.LittleEndian.Uint32(slots)
			if slot == 0 {
				return offsets, nil
			}
			if slot>>offsetBits == fingerprint {
				offsets = append(offsets, int(slot%(1<<offsetBits)))
			}
		}
	}
}
