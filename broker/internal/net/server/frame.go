package server

import "github.com/leatlog/leat/internal/sizeclass"

const (
	// firstFrameBytes is the most that is allocated for a request up front. The frame grows as more data arrives.
	firstFrameBytes = 64 << 10
	// Buffers from smallestPooled to largestPooled bytes are kept for reuse.
	smallestPooled, largestPooled = 1 << 10, 4 << 20
)

// frame holds the bytes of one request.
type frame struct {
	bytes  []byte
	pooled bool
}

// framePool keeps buffers whose sizes are powers of two.
type framePool struct {
	spare sizeclass.Pool[frame]
	// poison overwrites returned buffers, so that a test finds code that still uses them.
	poison bool
}

// get returns an empty frame with room for size bytes.
func (p *framePool) get(size int, pooled bool) *frame {
	if !pooled || size > largestPooled {
		return &frame{bytes: make([]byte, 0, size)}
	}
	size = max(size, smallestPooled)
	if f, found := p.spare.Get(size); found {
		return f
	}
	return &frame{bytes: make([]byte, 0, sizeclass.Capacity(size)), pooled: true}
}

// put returns a frame to the pool. The caller must not use its bytes any more.
func (p *framePool) put(f *frame) {
	if !f.pooled {
		return
	}
	if p.poison {
		all := f.bytes[:cap(f.bytes)]
		for i := range all {
			all[i] = 0xdd
		}
	}
	f.bytes = f.bytes[:0]
	p.spare.Put(f, cap(f.bytes))
}

// grow copies f into a larger frame, with room for up to size bytes. It grows by at most a factor of 16. That forces
// a client to send data before it is given much memory, while still copying little.
func (p *framePool) grow(f *frame, size int, pooled bool) *frame {
	larger := p.get(min(size, 16*cap(f.bytes)), pooled)
	larger.bytes = append(larger.bytes, f.bytes...)
	p.put(f)
	return larger
}
