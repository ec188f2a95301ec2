package run

import (
	"strings"

	"github.com/leatlog/leat/topology/serde"
)

// A source decodes short strings into shared blocks of memory, which saves an allocation for each. One string that
// stays in use keeps its whole block alive. So blocks are small where caches can keep strings: there, a block is about as
// large as the cache entry that keeps it.
const (
	statelessBlock = 4096
	statefulBlock  = 256
)

// decodeFunc returns the Decode function of a serde, for use by one goroutine. Strings share blocks of the given size.
func decodeFunc[T any](s Serde[T], blockSize int) func([]byte) (T, error) {
	if any(s) != any(serde.String) {
		return s.Decode
	}
	return any(stringDecoder(blockSize)).(func([]byte) (T, error))
}

//go:noinline
func stringDecoder(blockSize int) func([]byte) (string, error) {
	var block strings.Builder
	return func(src []byte) (string, error) {
		if len(src) > blockSize/2 {
			return string(src), nil
		}
		if len(src) > block.Cap()-block.Len() {
			block.Reset()
			block.Grow(blockSize)
		}
		block.Write(src)
		return block.String()[block.Len()-len(src):], nil
	}
}
