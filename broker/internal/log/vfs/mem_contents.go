package vfs

import "slices"

// contents holds a file's data as copy-on-write blocks, so simulating a crash doesn't have to copy any data.
type contents struct {
	size   int64
	blocks []block
}

// block holds BlockSize bytes. Trailing zeros may be omitted.
type block struct {
	bytes  []byte
	shared bool // bytes is shared with another file, and must be copied before writing
}

// readAt reads into p at offset off, stopping at the end of the file.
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

// cut zeroes the rest of the block, starting at the given index.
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

// share returns a copy-on-write clone of c.
func (c *contents) share() contents {
	for n := range c.blocks {
		c.blocks[n].shared = true
	}
	return contents{size: c.size, blocks: slices.Clone(c.blocks)}
}
