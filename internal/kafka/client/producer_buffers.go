package client

import (
	"math/bits"
	"sync"
)

// smallestBuffer is the capacity of the buffers in size class 0. Each further class doubles it. The capacities are an eighth above
// a power of two, because a batch is sent only after a record has taken it past ProducerConfig.BatchBytes.
const smallestBuffer = 128 + 128/8

// spareBuffers holds the buffers that producers have finished with, by size class. The garbage collector empties the pools, so
// only busy producers cause them to hold memory.
var spareBuffers [bits.UintSize]sync.Pool

// bufferClass returns the smallest size class with room for size bytes.
func bufferClass(size int) int { return bits.Len(uint((size - 1) / smallestBuffer)) }

// takeBuffer returns an empty buffer with room for size bytes.
func takeBuffer(size int) []byte {
	class := bufferClass(size)
	if b, ok := spareBuffers[class].Get().(*[]byte); ok {
		return (*b)[:0]
	}
	return make([]byte, 0, smallestBuffer<<class)
}

// recycleBuffer offers a buffer for reuse, if it has the capacity of a size class. The caller must not use it any more.
func recycleBuffer(b []byte) {
	if class := bufferClass(cap(b)); cap(b) == smallestBuffer<<class {
		spareBuffers[class].Put(&b)
	}
}

// shrinkBuffer moves the contents of b to the smallest size class that has room for them. The caller must not use b any more.
func shrinkBuffer(b []byte) []byte {
	if bufferClass(len(b)) == bufferClass(cap(b)) {
		return b
	}
	smaller := append(takeBuffer(len(b)), b...)
	recycleBuffer(b)
	return smaller
}
