package badger

import (
	"encoding/binary"
	"errors"
	"math/bits"
	"os"

	"github.com/cespare/xxhash/v2"
	"github.com/dgraph-io/ristretto/v2/z"
)

// filter is a Bloom filter over a run's keys. It is an array of little-endian 64-bit words. Each key sets six bits in
// a single word, so a lookup costs at most one cache miss. The false positive rate is about 1 in 250.
//
// The filter is a memory-mapped file. Like Badger's tables, it lives in the page cache and doesn't count against the
// memory budget.
type filter []byte

const (
	filterName = "filter"
	// filterKeys is the average number of keys per 64-bit filter word.
	filterKeys = 4
)

// hashedKey pairs a key with its Bloom filter hash, so that a lookup in several runs hashes the key only once.
type hashedKey struct {
	key  []byte
	hash uint64
}

func hashKey(key []byte) hashedKey { return hashedKey{key, xxhash.Sum64(key)} }

// locate returns the filter word for hash, and the bits to set or test in that word.
func (f filter) locate(hash uint64) (word []byte, mask uint64) {
	n, _ := bits.Mul64(hash, uint64(len(f)/8)) // the hash's high bits pick the word; its low bits pick the mask
	for range 6 {
		mask, hash = mask|1<<(hash&63), hash>>6
	}
	return f[8*n:], mask
}

func (f filter) add(hash uint64) {
	word, mask := f.locate(hash)
	binary.LittleEndian.PutUint64(word, binary.LittleEndian.Uint64(word)|mask)
}

// mayHave reports whether a key with this hash may have been added.
func (f filter) mayHave(hash uint64) bool {
	word, mask := f.locate(hash)
	return binary.LittleEndian.Uint64(word)&mask == mask
}

// createFilter creates and maps an empty filter for a number of keys.
func createFilter(path string, keys int64) (*z.MmapFile, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	size := 8 * (keys/filterKeys + 1)
	// Some file systems don't support preallocation. On those, we rely on the free space checks to avoid SIGBUS.
	if err := allocate(f, size); err != nil && isResourceError(err) {
		return nil, errors.Join(err, f.Close())
	}
	mapped, err := z.OpenMmapFileUsing(f, int(size), true)
	if !errors.Is(err, z.NewFile) {
		return nil, errors.Join(err, f.Close())
	}
	return mapped, nil
}
