package badger

import (
	"encoding/binary"
	"errors"
	"math/bits"
	"os"

	"github.com/cespare/xxhash/v2"
	"github.com/dgraph-io/ristretto/v2/z"
)

// filter is a Bloom filter of the keys of a run. It is a list of little-endian words of 64 bits, and a key sets six bits
// in one of them. So a lookup waits for main memory only once. About one in 250 keys that a run does not have passes.
//
// The filter is a mapped file. Like Badger's tables, it belongs to the page cache and not to the budget.
type filter []byte

const (
	filterName = "filter"
	// filterKeys is the number of keys for each word.
	filterKeys = 4
)

// hashedKey is a key with the hash for the filters, so that it is computed once for all runs.
type hashedKey struct {
	key  []byte
	hash uint64
}

func hashKey(key []byte) hashedKey { return hashedKey{key, xxhash.Sum64(key)} }

// locate returns the word of a hash, and its bits there.
func (f filter) locate(hash uint64) (word []byte, mask uint64) {
	n, _ := bits.Mul64(hash, uint64(len(f)/8)) // uses the high bits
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
	// Some file systems cannot allocate blocks in advance. There, only the checks of the free space protect the process.
	if err := allocate(f, size); err != nil && isResourceError(err) {
		return nil, errors.Join(err, f.Close())
	}
	mapped, err := z.OpenMmapFileUsing(f, int(size), true)
	if !errors.Is(err, z.NewFile) {
		return nil, errors.Join(err, f.Close())
	}
	return mapped, nil
}
