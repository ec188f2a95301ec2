package vfs

import "slices"

// contents is the content of a file in blocks. A crash copies no data: the files before and after
// it share blocks until one of them writes.
type contents struct {
	size   int64
	blocks []block
}

// block has BlockSize bytes. Zeros at the end may be missing.
type block struct {
	bytes  []byte
	shared bool // with another file, so it must not change
}

// readAt reads existing data from off on.
func (c *contents) readAt(p []byte, off int64) (n int) {
	if off >= c.size {
		return 0
	}
	p = p[:min(int64(len(p)), c.size-off)]
	for n < len(p) {
		at := off + int64(n)
		b := &c.blocks[at/BlockSize]
		from := int(at % BlockSize)
		part := p[n:min(len(p), n+BlockSize-from)]
		there := copy(part, b.bytes[min(from, len(b.bytes)):])
		clear(part[there:])
		n += len(part)
	}
	return n
}

// writeAt overwrites existing data.
func (c *contents) writeAt(p []byte, off int64) {
	for len(p) > 0 {
		from := int(off % BlockSize)
		part := p[:min(len(p), BlockSize-from)]
		c.blocks[off/BlockSize].write(part, from)
		p = p[len(part):]
		off += int64(len(part))
	}
}

func (b *block) write(p []byte, from int) {
	old, end := len(b.bytes), from+len(p)
	if b.shared || end > cap(b.bytes) {
		room := max(old, end)
		if old > 0 { // the block grows
			room = min(BlockSize, 2*room)
		}
		grown := make([]byte, max(old, end), room)
		copy(grown, b.bytes)
		*b = block{bytes: grown}
	} else if end > old {
		b.bytes = b.bytes[:end]
		clear(b.bytes[old:])
	}
	copy(b.bytes[from:], p)
}

// cut sets all bytes from an index on to zero.
func (b *block) cut(from int) { b.bytes = b.bytes[:min(from, len(b.bytes))] }

// resize sets the length. If the file grows again, the removed part is zero.
func (c *contents) resize(size int64) {
	count := int((size + BlockSize - 1) / BlockSize)
	if count <= len(c.blocks) {
		clear(c.blocks[count:])
		c.blocks = c.blocks[:count]
	} else {
		c.blocks = append(c.blocks, make([]block, count-len(c.blocks))...)
	}
	if rest := int(size % BlockSize); rest > 0 && size < c.size {
		c.blocks[count-1].cut(rest)
	}
	c.size = size
}

// take copies a block from another file.
func (c *contents) take(n int64, from *contents) {
	to := &c.blocks[n]
	b := from.blocks[n].bytes
	if to.shared || len(b) > cap(to.bytes) {
		*to = block{bytes: make([]byte, 0, cap(b))}
	}
	to.bytes = append(to.bytes[:0], b...)
}

// share returns the same content for another file.
func (c *contents) share() contents {
	for n := range c.blocks {
		c.blocks[n].shared = true
	}
	return contents{size: c.size, blocks: slices.Clone(c.blocks)}
}
