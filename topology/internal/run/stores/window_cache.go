package stores

import (
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// WindowCache caches a window store, one page for each window.
type WindowCache struct {
	cache
	Clock EventClock
	// Pages holds the open windows, sorted by start. last is the most recently used page.
	Pages []*Page
	last  *Page
	// Unlisted marks where Pages becomes incomplete: open windows that start at or after it may exist only in the store.
	// It is AllListed if Pages is complete.
	Unlisted int64
}

// AllListed is the value of [WindowCache.Unlisted] when every open window has a page.
const AllListed = math.MaxInt64

// NewWindowCache returns the cache for the store of a node. The store keeps windows for retention after their start, and
// windows start at multiples of advance. Both are in milliseconds.
func NewWindowCache(i *run.Instance, n *graph.Node, cells *CellType, retention, advance int64) WindowCache {
	c := WindowCache{cache: newCache(i, n, cells, true), Unlisted: AllListed}
	c.Clock = NewEventClock(i, n, c.Store, statekey.WindowKey(nil, ClockRowStart, nil))
	c.Clock.Retention = retention
	c.Clock.Step = advance
	return c
}

// PageOrder compares a page with the start of a window, for a binary search.
func PageOrder(p *Page, start int64) int {
	return int(min(1, max(-1, p.Start-start)))
}

// PageAt returns the page of the window that starts at start.
func (c *WindowCache) PageAt(start int64) *Page {
	if c.last != nil && c.last.Start == start {
		return c.last
	}
	index, found := slices.BinarySearchFunc(c.Pages, start, PageOrder)
	if !found {
		c.Pages = slices.Insert(c.Pages, index, NewPage(start, start < c.Unlisted))
	}
	c.last = c.Pages[index]
	return c.last
}

// keptPages returns how many pages the cache keeps even if they are empty.
func (c *WindowCache) keptPages() int { return max(2, c.Limit/1024) }

// ForgetPages drops empty pages, except for the earliest windows. A partition that is far ahead can have millions of
// open windows.
func (c *WindowCache) ForgetPages() {
	keep := min(len(c.Pages), c.keptPages())
	rest := slices.DeleteFunc(c.Pages[keep:], func(p *Page) bool {
		if len(p.List) == 0 {
			c.Unlisted = min(c.Unlisted, p.Start)
		}
		return len(p.List) == 0
	})
	c.Pages = c.Pages[:keep+len(rest)]
	c.last = nil
}

// First returns the page of the first open window, or nil. It looks in the store for the windows without a page.
func (c *WindowCache) First() (*Page, error) {
	if len(c.Pages) == 0 || c.Pages[0].Start >= c.Unlisted {
		for enough := len(c.Pages) + c.keptPages(); c.Unlisted != AllListed && len(c.Pages) < enough; {
			if err := c.list(); err != nil {
				return nil, c.Broken(err)
			}
		}
	}
	if len(c.Pages) == 0 {
		return nil, nil
	}
	return c.Pages[0], nil
}

// list adds pages for the next few unlisted windows. It may stop partway through a large window, in which case the
// next call skips the rest of that window.
func (c *WindowCache) list() error {
	next := int64(AllListed)
	rows := 0
	err := c.Store.Scan(statekey.WindowKey(nil, c.Unlisted, nil), c.Clock.Key, false, func(key, _ []byte) bool {
		start, _, _ := statekey.SplitWindowKey(key)
		c.PageAt(start)
		rows++
		if rows >= min(c.keptPages(), 256) {
			next = start + 1
		}
		return next == AllListed
	})
	c.Unlisted = next
	return err
}

// Relist restores the dropped pages of the stored windows that start at from or later, and before to.
func (c *WindowCache) Relist(from, to int64) error {
	end := statekey.WindowKey(nil, to, nil)
	for from < to {
		start := to
		err := c.Store.Scan(statekey.WindowKey(nil, from, nil), end, false, func(key, _ []byte) bool {
			start, _, _ = statekey.SplitWindowKey(key)
			return false
		})
		if err != nil || start == to {
			return c.Broken(err)
		}
		if index, found := slices.BinarySearchFunc(c.Pages, start, PageOrder); !found {
			c.Pages = slices.Insert(c.Pages, index, NewPage(start, false))
		}
		from = start + 1
	}
	return nil
}

// Settle writes an entry if it is dirty, and returns its row, or nil if it has none. The row is valid until the next call.
func (c *WindowCache) Settle(e *Entry) (row []byte, err error) {
	switch {
	case e.Dirty:
		_, err = c.Write(e)
		if e.Present {
			row = c.ValueBuf
		}
	case e.Present:
		row, err = c.Encode(e.Cell, e.Timestamp)
	}
	return row, c.Broken(err)
}

// DropFirst removes the first page, whose window is closed.
func (c *WindowCache) DropFirst() {
	p := c.Pages[0]
	c.Pages[0] = nil
	c.Pages = c.Pages[1:]
	if c.last == p {
		c.last = nil
	}
	p.closed = true
	c.drop(p)
}

// OpenClock reads the clock row, and deletes the windows that have expired at its time.
func (c *WindowCache) OpenClock() error {
	if err := c.Clock.Open(); err != nil {
		return err
	}
	return c.Clock.DeleteRestored()
}
