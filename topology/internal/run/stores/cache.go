package stores

import (
	"encoding/binary"
	"reflect"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// Entry is a cached value.
type Entry struct {
	// Raw is the encoded key.
	Raw       string
	Cell      AnyCell
	Timestamp int64
	// size is the last known size of the encoded value.
	size int32
	// Present is set if the key has a value. stored is set if removing the value would require a tombstone, because the
	// store or a downstream operator knows the key. Dirty is set if the entry differs from the store. used is set if the
	// entry has been used since the last eviction pass.
	Present, stored, Dirty, used bool
	Page                         *Page
}

// Page holds the cached entries for a key-value store, or for one window of a window store.
type Page struct {
	// Start is the start of the window, or 0.
	Start int64
	// Entries and List contain the same entries. List is in arrival order, because results must not depend on map
	// iteration order.
	Entries map[string]*Entry
	List    []*Entry
	// Complete is set if every key that the store has for this page is in Entries or released. Looking up any other key
	// then doesn't need to read the store.
	Complete bool
	// released holds hashes of the keys that [WindowCache.Release] has removed from a complete page. Lookups of these
	// keys must read the store.
	released map[uint32]bool
	// closed is set if the window is closed. Its entries are not written any more.
	closed bool
}

// NewPage returns an empty page. See [Page] for the arguments.
func NewPage(start int64, complete bool) *Page {
	return &Page{Start: start, Complete: complete, Entries: map[string]*Entry{}}
}

// shrink reallocates a page that has lost most of its entries, since maps and slices don't shrink by themselves.
func (p *Page) shrink() {
	if (len(p.List) >= cap(p.List)/8 && len(p.List) > 0) || cap(p.List) == 0 {
		return
	}
	p.List = append([]*Entry(nil), p.List...)
	p.Entries = make(map[string]*Entry, len(p.List))
	for _, e := range p.List {
		p.Entries[e.Raw] = e
	}
}

// cache is a write-back cache of decoded values. It encodes and writes a value at most once per
// flush.
type cache struct {
	Rows
	// windowed is set if the keys of the store begin with the start of a window.
	windowed bool
	// Dirty has the entries to write, in the order of their first change.
	Dirty []*Entry
	// free holds evicted entries for reuse, so callers must not keep an entry across an eviction.
	free []*Entry
	// load, if not nil, reads an entry from a store with a custom row layout. The operator is then also responsible for
	// writing rows.
	load func(*Entry) error
	// traces lists the sampled traces that contributed to each dirty entry. See traces.go.
	traces map[*Entry][]plan.TraceContext
}

func newCache(i *run.Instance, n *graph.Node, cells *CellType, windowed bool) cache {
	const mapAndList = 64 // bytes for each entry
	return cache{Rows: NewRows(i, n, cells, reflect.TypeFor[Entry]().Size()+mapAndList), windowed: windowed}
}

// Cached returns the entry of a key, or nil if the page has none.
func (c *cache) Cached(p *Page, raw []byte) *Entry {
	e := p.Entries[string(raw)]
	if e != nil {
		e.used = true
		c.Counted.Hits++
	}
	return e
}

// Find returns the entry for the encoded key raw, creating it if needed. The key cell supplies the decoded key.
func (c *cache) Find(p *Page, raw []byte, key AnyCell) (*Entry, error) {
	if e := c.Cached(p, raw); e != nil {
		return e, nil
	}
	return c.Add(p, raw, key)
}

// FindEncoded returns the entry for the encoded key raw. If it has to create the entry, it decodes the key itself.
func (c *cache) FindEncoded(p *Page, raw []byte) (*Entry, error) {
	if e := c.Cached(p, raw); e != nil {
		return e, nil
	}
	key := c.Cells.NewEntry().Cell
	if err := c.Cells.DecodeKey(key, raw); err != nil {
		return nil, c.Broken(run.Wrap("stored key", err))
	}
	return c.Add(p, raw, key)
}

// Add creates the entry for an uncached key, and loads its value from the store. Hot paths call Cached and Add
// instead of Find, so that they fill a key cell only on a miss.
func (c *cache) Add(p *Page, raw []byte, key AnyCell) (*Entry, error) {
	return c.add(p, raw, key, (*cache).Fill)
}

// filler copies a stored row into a new entry.
type filler func(c *cache, e *Entry, stored []byte) error

func (c *cache) add(p *Page, raw []byte, key AnyCell, fill filler) (*Entry, error) {
	e := c.newEntry(p, raw, key)
	if !p.MayBeStored(raw) {
		c.Counted.Hits++
	} else if err := c.read(e, fill); err != nil {
		return nil, c.Broken(err)
	}
	p.Entries[e.Raw] = e
	p.List = append(p.List, e)
	c.Bytes += c.weight(e)
	return e, nil
}

// newEntry returns an entry without a value. A string key shares its memory with Entry.Raw.
func (c *cache) newEntry(p *Page, raw []byte, key AnyCell) (e *Entry) {
	last := len(c.free) - 1
	if last >= 0 {
		e = c.free[last]
		c.free[last] = nil
		c.free = c.free[:last]
	} else {
		e = c.Cells.NewEntry()
	}
	e.Timestamp = -1
	e.used = true
	e.Page = p
	switch s := c.Cells.CopyKey(e.Cell, key); {
	case s == nil || *s != string(raw):
		e.Raw = string(raw)
	case last >= 0: // the cache is evicting entries, so this one is probably too short-lived to copy its key
		e.Raw = *s
	default: // copy the key, so that it doesn't keep a shared string block alive (see run/decode.go)
		e.Raw = string(raw)
		*s = e.Raw
	}
	return e
}

// recycle empties an evicted entry and keeps it for reuse.
func (c *cache) recycle(e *Entry) {
	c.Cells.reset(e.Cell)
	if c.traces != nil {
		delete(c.traces, e)
	}
	*e = Entry{Cell: e.Cell}
	c.free = append(c.free, e)
}

// read fills a new entry from the store.
func (c *cache) read(e *Entry, fill filler) error {
	c.Counted.Misses++
	if c.load != nil {
		return c.load(e)
	}
	stored, found, err := c.Store.Get(c.ValueBuf[:0], c.rowKey(e))
	if err != nil || !found {
		return err
	}
	c.ValueBuf = stored[:0]
	return fill(c, e, stored)
}

// Fill decodes a stored row into an entry.
func (c *cache) Fill(e *Entry, stored []byte) error {
	if _, err := c.Decode(e.Cell, stored); err != nil {
		return err
	}
	return c.fillWithoutValue(e, stored)
}

// fillWithoutValue is Fill for an entry whose value is about to be replaced.
func (c *cache) fillWithoutValue(e *Entry, stored []byte) error {
	if len(stored) < TimestampSize {
		return ErrTooShort
	}
	e.Timestamp = int64(binary.BigEndian.Uint64(stored))
	e.size = int32(len(stored))
	e.Present = true
	e.stored = true
	return nil
}

func (c *cache) rowKey(e *Entry) []byte {
	c.KeyBuf = c.KeyBuf[:0]
	if c.windowed {
		c.KeyBuf = binary.BigEndian.AppendUint64(c.KeyBuf, uint64(e.Page.Start))
	}
	c.KeyBuf = append(c.KeyBuf, e.Raw...)
	return c.KeyBuf
}

func (c *cache) weight(e *Entry) int { return c.Overhead + len(e.Raw) + int(e.size) }

// resize updates an entry's encoded size.
func (c *cache) resize(e *Entry, size int) {
	c.Bytes += size - int(e.size)
	e.size = int32(size)
}

// Changed marks an entry as dirty after its cell was updated. present is false if the new value is null. The entry's
// timestamp only moves forward.
func (c *cache) Changed(e *Entry, present bool, timestamp int64) {
	e.Present = present
	e.Timestamp = max(e.Timestamp, timestamp)
	if c.I.Trace != nil {
		c.noteTrace(e)
	}
	if !e.Dirty {
		e.Dirty = true
		c.I.Unflushed++
		c.Dirty = append(c.Dirty, e)
	}
}

// Remove removes the value of an entry.
func (c *cache) Remove(e *Entry, timestamp int64) {
	c.Cells.ClearValue(e.Cell)
	c.Changed(e, false, timestamp)
}

// FlushEntries writes the dirty entries. If emit is not nil, it is called for each of them.
func (c *cache) FlushEntries(emit func(*Entry) error) error {
	for _, e := range c.Dirty {
		if !e.Dirty || e.Page.closed {
			continue
		}
		written, err := c.Write(e)
		if err != nil {
			return c.Broken(err)
		}
		if !written || emit == nil {
			continue
		}
		if c.I.Tracer == nil {
			err = emit(e)
		} else {
			err = c.emitTraced(e, emit)
		}
		if err != nil {
			return err
		}
	}
	c.traces = nil
	clear(c.Dirty)
	c.Dirty = c.Dirty[:0]
	return nil
}

// Write writes a dirty entry. It returns false if there is nothing to write, because the value was
// added and removed since the last flush.
func (c *cache) Write(e *Entry) (written bool, err error) {
	e.Dirty = false
	if !e.Present && !e.stored {
		return false, nil
	}
	if c.load != nil {
		e.stored = e.Present
		return true, nil
	}
	if !e.Present {
		e.stored = false
		c.Counted.Writes++
		return true, c.Store.Delete(c.rowKey(e), e.Timestamp)
	}
	size, err := c.Put(c.rowKey(e), e.Cell, e.Timestamp)
	if err != nil {
		return false, err
	}
	c.resize(e, size)
	e.stored = true
	return true, nil
}

// Evict removes clean entries from the pages until the cache is down to three quarters of its limit. Entries that
// weren't used recently go first. See [Rows.Keeps].
func (c *cache) Evict(pages ...*Page) {
	target := c.Limit / 4 * 3
	for range 2 {
		for _, p := range pages {
			if c.Bytes <= target {
				return
			}
			c.forgetReleased(p)
			p.List = slices.DeleteFunc(p.List, func(e *Entry) bool {
				if c.Keeps(e.Dirty, &e.used, target) {
					return false
				}
				delete(p.Entries, e.Raw)
				c.Bytes -= c.weight(e)
				p.Complete = false
				c.recycle(e)
				return true
			})
			p.shrink()
		}
	}
}

// evictAll empties a cache whose only page is p. Call it only after a flush, when no entry is dirty.
func (c *cache) evictAll(p *Page) {
	if len(p.List) == 0 {
		return
	}
	p.shrink() // otherwise a map that was once large would be slow to clear
	for _, e := range p.List {
		c.recycle(e)
	}
	c.Bytes = 0
	clear(p.Entries)
	clear(p.List)
	p.List = p.List[:0]
	p.Complete = false
}

// drop removes a page.
func (c *cache) drop(p *Page) {
	for _, e := range p.List {
		c.Bytes -= c.weight(e)
	}
	c.forgetReleased(p)
	p.Entries = nil
	p.List = nil
}
