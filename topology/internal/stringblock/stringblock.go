// Package stringblock allocates short strings in shared blocks of memory, which saves an allocation per string.
//
// The price is that a single live string keeps its whole block alive. It never keeps anything else alive, and in
// particular not the bytes that it was copied from, which usually belong to a fetched batch.
package stringblock

import "strings"

// Allocator copies bytes into strings. It is not safe for concurrent use. A nil Allocator allocates each string separately.
type Allocator struct {
	blockSize int
	block     strings.Builder
}

// New returns an allocator whose blocks have the given number of bytes.
func New(blockSize int) *Allocator { return &Allocator{blockSize: blockSize} }

// Copy returns a string with a copy of src.
func (a *Allocator) Copy(src []byte) string {
	if a == nil || len(src) == 0 || len(src) > a.blockSize/2 {
		return string(src)
	}
	if len(src) > a.block.Cap()-a.block.Len() {
		a.block.Reset()
		a.block.Grow(a.blockSize)
	}
	a.block.Write(src)
	return a.block.String()[a.block.Len()-len(src):]
}
