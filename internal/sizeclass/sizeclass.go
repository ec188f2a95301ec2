// Package sizeclass reuses buffers of very different sizes. In a single [sync.Pool], a user who needs a few bytes could
// receive a megabyte, and in time all buffers would be as large as the largest.
package sizeclass

import (
	"math/bits"
	"sync"
)

// Capacity returns the capacity that a buffer for size bytes must have to be reusable, which is the next power of two.
// size must be positive.
func Capacity(size int) int { return 1 << classOf(size) }

func classOf(size int) int { return bits.Len(uint(size - 1)) }

// Pool holds spare values that each own a buffer. The garbage collector empties it, so it holds memory only while it is
// busy. The zero value is an empty pool. It is safe for concurrent use.
type Pool[T any] struct{ classes [bits.UintSize]sync.Pool }

// Get returns a spare value whose buffer has the [Capacity] for size bytes, if there is one.
func (p *Pool[T]) Get(size int) (spare *T, found bool) {
	spare, found = p.classes[classOf(size)].Get().(*T)
	return spare, found
}

// Put offers a value for reuse, given its buffer's capacity. It ignores the value unless that is a [Capacity]. The caller
// must not use the value any more.
func (p *Pool[T]) Put(spare *T, capacity int) {
	if capacity > 0 && capacity == Capacity(capacity) {
		p.classes[classOf(capacity)].Put(spare)
	}
}
