package run

import (
	"encoding/binary"
	"reflect"
	"slices"

	"github.com/leatlog/leat/topology/internal/graph"
)

// entry is a cached value.
type entry struct {
	// raw has the bytes of the key.
	raw       string
	cell      anyCell
	timestamp int64
	// size is the last known size of the encoded value.
	size int32
	// present is set if there is a value. stored is set if the store has a row for the key; for a
	// versioned store, if the readers of the table know a value. dirty is set if the entry differs
	// from the store. used is set if the entry was used since the cache last looked for entries to
	// evict.
	present, stored, dirty, used bool
	page                         *page
}

// page has the cached entries of a store or of one window of it.
type page struct {
	// start is the start of the window, or 0.
	start int64
	// entries and list have the same entries. The list is in order of arrival, because results must
	// not depend on the order of a map.
	entries map[string]*entry
	list    []*entry
	// complete is set if the store has no other entries.
	complete bool
	// closed is set if the window is closed. Its entries are not written any more.
	closed bool
}

func newPage(start int64, complete bool) *page {
	return &page{start: start, complete: complete, entries: map[string]*entry{}}
}

// cache is a write-back cache of decoded values. It encodes and writes a value at most once per
// flush.
type cache struct {
	rows
	// windowed is set if the keys of the store begin with the start of a window.
	windowed bool
	// dirty has the entries to write, in the order of their first change.
	dirty []*entry
	// free has evicted entries for reuse. So an entry must not be used after an eviction.
	free []*entry
	// load reads an entry of a store whose rows the cache does not know. Then the operator writes the
	// rows itself. It is nil for other stores.
	load func(*entry) error
}

func newCache(i *Instance, n *graph.Node, cells *cellType, windowed bool) cache {
	const mapAndList = 64 // bytes for each entry
	return cache{rows: newRows(i, n, cells, reflect.TypeFor[entry]().Size()+mapAndList), windowed: windowed}
}

// cached returns the entry of a key, or nil if the page has none.
func (c *cache) cached(p *page, raw []byte) *entry {
	e := p.entries[string(raw)]
	if e != nil {
		e.used = true
		c.counted.Hits++
	}
	return e
}

// find returns the entry for the key of a cell, whose bytes are raw. It creates the entry if the page has none.
func (c *cache) find(p *page, raw []byte, key anyCell) (*entry, error) {
	if e := c.cached(p, raw); e != nil {
		return e, nil
	}
	return c.add(p, raw, key)
}

// findEncoded is find for the bytes of a key that comes from the store.
func (c *cache) findEncoded(p *page, raw []byte) (*entry, error) {
	if e := c.cached(p, raw); e != nil {
		return e, nil
	}
	key := c.cells.newEntry().cell
	if err := c.cells.decodeKey(key, raw); err != nil {
		return nil, c.broken(wrap("stored key", err))
	}
	return c.add(p, raw, key)
}

// add is find for a key that is not cached. Hot paths call cached and add, so that they fill a cell only after a miss.
func (c *cache) add(p *page, raw []byte, key anyCell) (*entry, error) {
	e := c.newEntry(p, raw, key)
	if p.complete {
		c.counted.Hits++
	} else if err := c.read(e); err != nil {
		return nil, c.broken(err)
	}
	p.entries[e.raw] = e
	p.list = append(p.list, e)
	c.bytes += c.weight(e)
	return e, nil
}

// newEntry returns an entry without a value. A key that is a string shares its memory with raw.
func (c *cache) newEntry(p *page, raw []byte, key anyCell) (e *entry) {
	last := len(c.free) - 1
	if last >= 0 {
		e, c.free[last], c.free = c.free[last], nil, c.free[:last]
	} else {
		e = c.cells.newEntry()
	}
	e.timestamp, e.used, e.page = -1, true, p
	switch s := c.cells.copyKey(e.cell, key); {
	case s == nil || *s != string(raw):
		e.raw = string(raw)
	case last >= 0: // the cache is full, so the entry may not stay long enough to be worth an allocation
		e.raw = *s
	default: // a copy releases the block of the key, see decodeFunc
		e.raw = string(raw)
		*s = e.raw
	}
	return e
}

// recycle empties an evicted entry and keeps it for reuse.
func (c *cache) recycle(e *entry) {
	c.cells.reset(e.cell)
	*e = entry{cell: e.cell}
	c.free = append(c.free, e)
}

// read fills a new entry from the store.
func (c *cache) read(e *entry) error {
	c.counted.Misses++
	if c.load != nil {
		return c.load(e)
	}
	stored, found, err := c.store.Get(c.valueBuf[:0], c.rowKey(e))
	if err != nil || !found {
		return err
	}
	c.valueBuf = stored[:0]
	return c.fill(e, stored)
}

// fill sets an entry to a stored row.
func (c *cache) fill(e *entry, stored []byte) (err error) {
	if e.timestamp, err = c.decode(e.cell, stored); err != nil {
		return err
	}
	e.size, e.present, e.stored = int32(len(stored)), true, true
	return nil
}

func (c *cache) rowKey(e *entry) []byte {
	c.keyBuf = c.keyBuf[:0]
	if c.windowed {
		c.keyBuf = binary.BigEndian.AppendUint64(c.keyBuf, uint64(e.page.start))
	}
	c.keyBuf = append(c.keyBuf, e.raw...)
	return c.keyBuf
}

func (c *cache) weight(e *entry) int { return c.overhead + len(e.raw) + int(e.size) }

// resize notes the size of the row of an entry.
func (c *cache) resize(e *entry, size int) {
	c.bytes += size - int(e.size)
	e.size = int32(size)
}

// changed notes that the cell of an entry has a new value, which is null unless present is set. The entry keeps the latest
// timestamp of its inputs.
func (c *cache) changed(e *entry, present bool, timestamp int64) {
	e.present, e.timestamp = present, max(e.timestamp, timestamp)
	if !e.dirty {
		e.dirty = true
		c.i.pending++
		c.dirty = append(c.dirty, e)
	}
}

// remove removes the value of an entry.
func (c *cache) remove(e *entry, timestamp int64) {
	c.cells.clearValue(e.cell)
	c.changed(e, false, timestamp)
}

// flushEntries writes the dirty entries and calls emit for each, if it is not nil.
func (c *cache) flushEntries(emit func(*entry) error) error {
	for _, e := range c.dirty {
		if !e.dirty || e.page.closed {
			continue
		}
		written, err := c.write(e)
		if err != nil {
			return c.broken(err)
		}
		if !written || emit == nil {
			continue
		}
		if err := emit(e); err != nil {
			return err
		}
	}
	clear(c.dirty)
	c.dirty = c.dirty[:0]
	return nil
}

// write writes a dirty entry. It returns false if there is nothing to write, because the value was
// added and removed since the last flush.
func (c *cache) write(e *entry) (written bool, err error) {
	e.dirty = false
	if !e.present && !e.stored {
		return false, nil
	}
	if c.load != nil {
		e.stored = e.present
		return true, nil
	}
	if !e.present {
		e.stored = false
		c.counted.Writes++
		return true, c.store.Delete(c.rowKey(e), e.timestamp)
	}
	size, err := c.put(c.rowKey(e), e.cell, e.timestamp)
	if err != nil {
		return false, err
	}
	c.resize(e, size)
	e.stored = true
	return true, nil
}

// evict removes entries from the pages until the cache has room again, see keeps.
func (c *cache) evict(pages ...*page) {
	target := c.limit / 4 * 3
	for range 2 {
		for _, p := range pages {
			if c.bytes <= target {
				return
			}
			p.list = slices.DeleteFunc(p.list, func(e *entry) bool {
				if c.keeps(e.dirty, &e.used, target) {
					return false
				}
				delete(p.entries, e.raw)
				c.bytes -= c.weight(e)
				p.complete = false
				c.recycle(e)
				return true
			})
		}
	}
}

// evictAll removes all entries of the only page, after a flush.
func (c *cache) evictAll(p *page) {
	for _, e := range p.list {
		c.recycle(e)
	}
	c.bytes = 0
	clear(p.list)
	p.entries, p.list, p.complete = make(map[string]*entry, len(p.list)), p.list[:0], false
}

// drop removes a page.
func (c *cache) drop(p *page) {
	for _, e := range p.list {
		c.bytes -= c.weight(e)
	}
	p.entries, p.list = nil, nil
}
