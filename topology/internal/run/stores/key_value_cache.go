package stores

import (
	"bytes"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// KeyValueCache caches a key-value store and emits the changed values at each flush.
type KeyValueCache struct {
	cache
	// emit sends an update downstream with the stamp that [Stamping] chooses. emitRow keeps the current stamp, as a
	// backfill requires.
	emit, emitRow Emitter
	page          *Page
	// expiry is nil unless the rows have a time-to-live.
	expiry *expiry
	// eager is set if each change is flushed at once, see graph.Node.Eager.
	eager bool
	// hasReceivers is set if any operator receives the table's updates.
	hasReceivers bool
	// WriteOnly is set if no operator reads the values. The cache then only combines writes, and each flush empties it.
	WriteOnly bool
	// flushing prevents lookups from evicting entries during a flush.
	flushing bool
	// evicted is a snapshot of the cache's statistics at the last eviction. Until the miss count reaches bypassUntil, the
	// cache is emptied at every flush. See makeRoom.
	evicted     plan.CacheFigures
	bypassUntil uint64
}

func newKeyValueCache(i *run.Instance, n *graph.Node, cells *CellType, emit Emitter) *KeyValueCache {
	return &KeyValueCache{
		cache: newCache(i, n, cells, false), emit: Stamping(i, n, emit), emitRow: emit, page: NewPage(0, false),
		eager: n.Eager, hasReceivers: n.Emits == prop.Rows && len(i.Graph.Receivers(n.ID)) > 0,
	}
}

// register lets the task open, punctuate and flush the cache.
//
//go:noinline
func (c *KeyValueCache) register(n *graph.Node) {
	if n.TTL.MS > 0 {
		c.expiry = newExpiry(c, n)
		c.I.Register(c.expiry) // parts run in reverse order of registration, so expiry runs after the cache
		if n.TTL.Wall {
			c.expiry.clock = c.I.NewClock(n, n.ClockIdleMS)
			c.I.Timers.AddByClock(c.expiry, n, c.expiry.clock)
		} else {
			c.I.Timers.Add(c.expiry, n, 0)
		}
		if !n.TTL.Wall && n.Role != prop.Store {
			c.expiry.position = c.I.TrackExpiry(n)
		}
	}
	c.I.Register(c)
	c.I.AddRowSource(n, c)
}

// beforeLookup makes room for a key that is only read. Such keys fill the cache, too.
//
// A lookup must not flush, because the updates could reach an operator that is in the middle of a record or flush. So it
// evicts only clean entries, once there are enough of them to be worth a pass.
func (c *KeyValueCache) beforeLookup() {
	if c.Full() && !c.flushing && 4*len(c.Dirty) <= 3*len(c.page.List) {
		c.makeRoom()
	}
}

// lookedUp records that an operator has seen an entry. A row that is added and removed between two flushes normally
// emits nothing. But if a table-table join saw the row in between, the join needs the tombstone to retract its result.
func (c *KeyValueCache) lookedUp(e *Entry) { e.stored = e.stored || (e.Present && c.hasReceivers) }

// Open finds out whether the store is empty. If it is, the cache never needs to read it.
func (c *KeyValueCache) Open() (err error) {
	if s, ok := c.Store.(interface{ Size() int64 }); ok && s.Size() > 1<<20 {
		return nil // it is unlikely to be empty, and starting a scan of a large store is slow
	}
	c.page.Complete, err = run.IsEmpty(c.Store, nil, nil)
	return c.Broken(err)
}

// Figures returns the cache's size and statistics. A write-only cache reports no misses, because more memory wouldn't
// avoid them.
func (c *KeyValueCache) Figures() plan.CacheFigures {
	figures := c.cache.Figures()
	if c.WriteOnly {
		figures.Misses = 0
	}
	return figures
}

// Punctuate implements [run.Stateful].
func (c *KeyValueCache) Punctuate() error { return nil }

// Follow implements [run.Timed].
func (c *KeyValueCache) Follow(int64) {}

// Hold implements [run.Timed]. The watermark waits for the flush of cached updates.
func (c *KeyValueCache) Hold(w plan.Watermark) plan.Watermark {
	if len(c.Dirty) > 0 {
		w.Time = plan.NoTime
	}
	return w
}

// Flush implements [run.Stateful].
func (c *KeyValueCache) Flush() error {
	c.flushing = true
	defer func() { c.flushing = false }()
	err := c.FlushEntries(c.emitEntry)
	isBypassed := c.Counted.Misses < c.bypassUntil && !c.eager
	if err == nil && (c.WriteOnly || isBypassed) {
		c.evictAll(c.page)
		c.evicted = c.Counted
	}
	return err
}

func (c *KeyValueCache) emitEntry(e *Entry) error {
	if c.expiry == nil || !e.Present {
		return c.emit(e.Cell, run.Window{}, e.Present, e.Timestamp)
	}
	if !c.eager || c.expiry.ttl.Wall || !c.expiry.expired(e.Timestamp) {
		if err := c.expiry.track(e.Raw, e.Timestamp); err != nil {
			return err
		}
		return c.emit(e.Cell, run.Window{}, true, e.Timestamp)
	}
	// The row is already past its expiry, so emit its tombstone right after it.
	if err := c.emit(e.Cell, run.Window{}, true, e.Timestamp); err != nil {
		return err
	}
	c.Cells.ClearValue(e.Cell)
	e.Present = false
	e.Timestamp += c.expiry.ttl.MS
	if _, err := c.Write(e); err != nil {
		return c.Broken(err)
	}
	return c.emit(e.Cell, run.Window{}, false, e.Timestamp)
}

// Relieve flushes early if the cache is eager or full, and makes room. It must stay small enough to be inlined.
func (c *KeyValueCache) Relieve() error {
	if c.Bytes <= c.Limit && !c.eager {
		return nil
	}
	return c.flushEarly()
}

func (c *KeyValueCache) flushEarly() error {
	err := c.Flush()
	if err == nil && c.Full() {
		c.makeRoom()
	}
	return err
}

// makeRoom evicts clean entries.
//
// If there are far more keys than the cache can hold, most entries are evicted before they are reused. Keeping them
// then costs more than the few hits save, because a large cache doesn't fit into the CPU's caches. In that case,
// makeRoom suspends caching for a while.
func (c *KeyValueCache) makeRoom() {
	const missesPerHit, refills = 4, 64
	if hits, misses := c.Counted.Hits-c.evicted.Hits, c.Counted.Misses-c.evicted.Misses; misses > missesPerHit*hits {
		c.bypassUntil = c.Counted.Misses + refills*uint64(len(c.page.List))
	}
	c.evicted = c.Counted
	c.Evict(c.page)
}

// scanChunk is how many rows are read before they are passed to the user.
const scanChunk = 256

// scan calls f for each row between two keys, until f returns false. It reads in chunks, so that f can modify the
// store. last reports whether a key is the last one that f needs.
func (c *KeyValueCache) scan(from, to []byte, reverse bool, last func(key []byte) bool, f func(key, row []byte) (bool, error)) error {
	for {
		if err := c.Flush(); err != nil {
			return err
		}
		var rows [][2][]byte
		err := c.Store.Scan(from, to, reverse, func(key, row []byte) bool {
			rows = append(rows, [2][]byte{bytes.Clone(key), bytes.Clone(row)})
			return len(rows) < scanChunk && !last(key)
		})
		if err != nil {
			return c.Broken(err)
		}
		for _, row := range rows {
			if more, err := f(row[0], row[1]); err != nil || !more {
				return c.Broken(err)
			}
		}
		if len(rows) < scanChunk {
			return nil
		}
		end := rows[len(rows)-1][0]
		if reverse {
			to = end
		} else {
			from = append(end, 0)
		}
	}
}
