package rowtable

import (
	"bytes"
	"slices"
	"sort"
)

// order is a sorted set of keys. It is a list of chunks, like the leaves of a B+ tree, so an insertion moves keys
// only within one chunk.
//
// It stores copies of the keys rather than references to their rows. This takes more memory, but searches don't jump
// between segments, and updating or moving a row doesn't affect the set.
type order struct {
	chunks []*chunk // in key order; no chunk is empty
	bytes  int
}

// chunk holds up to chunkKeys concatenated keys. ends[i] is the offset just past key i.
type chunk struct {
	keys []byte
	ends []int32
}

const chunkKeys = 128

func (c *chunk) len() int { return len(c.ends) }

func (c *chunk) bytes() int {
	const header = 56
	return header + cap(c.keys) + 4*cap(c.ends)
}

func (c *chunk) start(i int) int32 {
	if i == 0 {
		return 0
	}
	return c.ends[i-1]
}

func (c *chunk) key(i int) []byte { return c.keys[c.start(i):c.ends[i]] }

// shift adds the given amount to every offset in ends[i:].
func (c *chunk) shift(i int, by int32) {
	for ; i < len(c.ends); i++ {
		c.ends[i] += by
	}
}

// part returns a copy of the keys from position i up to, but not including, j.
func (c *chunk) part(i, j int) chunk {
	p := chunk{keys: bytes.Clone(c.keys[c.start(i):c.start(j)]), ends: slices.Clone(c.ends[i:j])}
	p.shift(0, -c.start(i))
	return p
}

// seek returns the chunk and the position of the first key that is not less than key. If there is none, n is the number
// of chunks.
func (o *order) seek(key []byte) (n, i int) {
	reaches := func(n int) bool { return bytes.Compare(o.chunks[n].key(o.chunks[n].len()-1), key) >= 0 }
	if len(o.chunks) == 0 || !reaches(len(o.chunks)-1) { // fast path: time-prefixed keys are usually appended
		return len(o.chunks), 0
	}
	n = sort.Search(len(o.chunks), reaches)
	c := o.chunks[n]
	return n, sort.Search(c.len(), func(i int) bool { return bytes.Compare(c.key(i), key) >= 0 })
}

// insert adds a key, which must not already be in the set.
func (o *order) insert(key []byte) {
	n, i := o.seek(key)
	if n == len(o.chunks) {
		if n > 0 && o.chunks[n-1].len() < chunkKeys {
			n, i = n-1, o.chunks[n-1].len()
		} else {
			o.chunks = append(o.chunks, new(chunk))
			o.bytes += o.chunks[n].bytes()
		}
	}
	c := o.chunks[n]
	o.bytes -= c.bytes()
	start := c.start(i)
	c.keys = slices.Insert(c.keys, int(start), key...)
	c.ends = slices.Insert(c.ends, i, start)
	c.shift(i, int32(len(key)))
	if c.len() > chunkKeys {
		upper := c.part(c.len()/2, c.len())
		*c = c.part(0, c.len()/2)
		o.chunks = slices.Insert(o.chunks, n+1, &upper)
		o.bytes += upper.bytes()
	}
	o.bytes += c.bytes()
}

// remove removes a key, which must be in the set.
func (o *order) remove(key []byte) {
	n, i := o.seek(key)
	o.cut(n, i, i+1)
}

// removeBefore removes the keys that are less than bound.
func (o *order) removeBefore(bound []byte) {
	n, i := o.seek(bound)
	for _, c := range o.chunks[:n] {
		o.bytes -= c.bytes()
	}
	o.chunks = slices.Delete(o.chunks, 0, n)
	if i > 0 {
		o.cut(0, 0, i)
	}
}

// cut removes the keys of chunk n from position i up to, but not including, j.
func (o *order) cut(n, i, j int) {
	c := o.chunks[n]
	o.bytes -= c.bytes()
	if j-i == c.len() {
		o.chunks = slices.Delete(o.chunks, n, n+1)
		return
	}
	from, to := c.start(i), c.start(j)
	c.keys = slices.Delete(c.keys, int(from), int(to))
	c.ends = slices.Delete(c.ends, i, j)
	c.shift(i, from-to)
	if len(c.keys) < cap(c.keys)/4 {
		*c = c.part(0, c.len())
	}
	o.bytes += c.bytes()
}

// ascend calls visit for each key >= from in ascending order, until visit returns false.
func (o *order) ascend(from []byte, visit func(key []byte) bool) {
	for n, i := o.seek(from); n < len(o.chunks); n, i = n+1, 0 {
		for c := o.chunks[n]; i < c.len(); i++ {
			if !visit(c.key(i)) {
				return
			}
		}
	}
}

// descend calls visit for each key < to in descending order, until visit returns false. A nil bound means unbounded.
func (o *order) descend(to []byte, visit func(key []byte) bool) {
	n, i := len(o.chunks), 0
	if to != nil {
		n, i = o.seek(to)
	}
	for n > 0 || i > 0 {
		if i == 0 {
			n, i = n-1, o.chunks[n-1].len()
		}
		i--
		if !visit(o.chunks[n].key(i)) {
			return
		}
	}
}
