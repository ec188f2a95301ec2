package client

import "github.com/leatlog/leat/internal/sizeclass"

// spareBuffers holds the buffers that producers have finished with.
var spareBuffers sizeclass.Pool[[]byte]

// takeBuffer returns an empty buffer with room for size bytes.
func takeBuffer(size int) []byte {
	if b, found := spareBuffers.Get(size); found {
		return (*b)[:0]
	}
	return make([]byte, 0, sizeclass.Capacity(size))
}

// recycleBuffer offers a buffer for reuse. The caller must not use it any more.
func recycleBuffer(b []byte) { spareBuffers.Put(&b, cap(b)) }

// shrinkBuffer moves the contents of b to the smallest size class that has room for them. The caller must not use b any more.
func shrinkBuffer(b []byte) []byte {
	if cap(b) <= sizeclass.Capacity(len(b)) {
		return b
	}
	smaller := append(takeBuffer(len(b)), b...)
	recycleBuffer(b)
	return smaller
}
