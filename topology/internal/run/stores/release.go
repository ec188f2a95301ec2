package stores

import (
	"hash/crc32"
	"slices"
)

// An operator can release entries that it doesn't expect to use soon, although the cache has room for them. Unlike an
// eviction, a release keeps a page complete: the page remembers a hash of each released key. So looking up a new key
// still doesn't read the store, unless its hash collides.

// releasedKeyBytes is roughly the memory for one hash in Page.released.
const releasedKeyBytes = 16

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func hashKey(raw []byte) uint32 { return crc32.Checksum(raw, castagnoli) }

// MayBeStored reports whether the store can have a row for a key that has no entry in the page.
func (p *Page) MayBeStored(raw []byte) bool {
	if !p.Complete {
		return true
	}
	return p.released != nil && p.released[hashKey(raw)]
}

// Release removes the clean entries for which isCold returns true.
func (c *WindowCache) Release(isCold func(*Entry) bool) {
	for _, p := range c.Pages {
		p.List = slices.DeleteFunc(p.List, func(e *Entry) bool {
			if e.Dirty || !isCold(e) {
				return false
			}
			delete(p.Entries, e.Raw)
			c.Bytes -= c.weight(e)
			if p.Complete && e.stored {
				c.rememberReleased(p, e.Raw)
			}
			return true
		})
		p.shrink()
	}
}

func (c *cache) rememberReleased(p *Page, raw string) {
	if p.released == nil {
		p.released = map[uint32]bool{}
	}
	before := len(p.released)
	c.KeyBuf = append(c.KeyBuf[:0], raw...)
	p.released[hashKey(c.KeyBuf)] = true
	c.Bytes += (len(p.released) - before) * releasedKeyBytes
}

// forgetReleased frees a page's hashes. From then on, each lookup without an entry has to read the store.
func (c *cache) forgetReleased(p *Page) {
	if p.released == nil {
		return
	}
	c.Bytes -= len(p.released) * releasedKeyBytes
	p.released = nil
	p.Complete = false
}
