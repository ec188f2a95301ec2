package vfs

import (
	"maps"
	"math/rand/v2"
	"slices"
)

// Crash returns the file system as it might look after a power failure. Everything that was synced survives. Each
// unsynced 4 KiB block, file length and directory update survives or is lost at random. If random is nil, they are
// all lost. A lost block reverts to its last synced contents, or to zeros. Renames are atomic.
//
// Everything in the result is durable. m is unchanged, and its open files remain usable.
func (m *Mem) Crash(random *rand.Rand) *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.crash(crasher{random: random})
}

// Kill returns the file system that remains after the process was killed. It has everything that
// was written, synced or not, and no locks. Everything in the result is durable. m does not change.
func (m *Mem) Kill() *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.crash(crasher{keepAll: true})
}

func (m *Mem) crash(c crasher) *Mem {
	c.dirs = map[*memDir]map[string]memNode{}
	c.made = map[memNode]memNode{}
	for i := range m.pending {
		if c.survives() {
			m.pending[i].apply(c.entries)
		}
	}
	return &Mem{root: c.dir(m.root), locks: map[string]bool{}}
}

// crasher builds the file system after a crash. It visits maps in the order of their keys, so that
// a seed always gives the same result.
type crasher struct {
	random  *rand.Rand
	keepAll bool
	dirs    map[*memDir]map[string]memNode // directories with entries that differ from the durable ones
	made    map[memNode]memNode
}

func (c *crasher) survives() bool {
	return c.keepAll || (c.random != nil && c.random.IntN(2) == 0)
}

// entries returns a copy of the durable entries of d, which may be modified.
func (c *crasher) entries(d *memDir) map[string]memNode {
	if e, ok := c.dirs[d]; ok {
		return e
	}
	e := make(map[string]memNode, len(d.durable))
	maps.Copy(e, d.durable)
	c.dirs[d] = e
	return e
}

func (c *crasher) dir(d *memDir) *memDir {
	if made, ok := c.made[d]; ok {
		return made.(*memDir)
	}
	out := newMemDir()
	c.made[d] = out
	entries := c.entries(d)
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		var node memNode
		switch n := entries[name].(type) {
		case *memDir:
			node = c.dir(n)
		case *memFile:
			node = c.file(n)
		}
		out.entries[name] = node
		out.durable[name] = node
	}
	return out
}

func (c *crasher) file(f *memFile) *memFile {
	if made, ok := c.made[f]; ok {
		return made.(*memFile)
	}
	out := &memFile{data: c.left(f)}
	out.durable = out.data.share()
	c.made[f] = out
	return out
}

// left returns the file contents that survive the crash.
func (c *crasher) left(f *memFile) contents {
	left := f.durable.share()
	if f.data.size != left.size && c.survives() {
		left.resize(f.data.size)
	}
	for _, n := range slices.Sorted(maps.Keys(f.dirty)) {
		if !c.survives() || n >= int64(len(left.blocks)) {
			continue
		}
		left.blocks[n] = block{}
		if n < int64(len(f.data.blocks)) {
			f.data.blocks[n].shared = true
			left.blocks[n] = f.data.blocks[n]
		}
	}
	if rest := int(left.size % BlockSize); rest > 0 {
		left.blocks[len(left.blocks)-1].cut(rest)
	}
	return left
}
