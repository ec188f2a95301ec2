package run

import (
	"slices"

	"github.com/leatlog/leat/internal/app/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
)

// WindowCache caches a window store, one page for each window.
type WindowCache struct {
	cache
	Clock EventClock
	// Pages are the open windows by start. last is the one that was used last.
	Pages []*Page
	last  *Page
	// The store keeps windows for Retention after their start. Windows start at multiples of
	// Advance. expired is the start of the last one that was deleted.
	Retention, Advance, expired int64
}

func NewWindowCache(i *Instance, n *graph.Node, cells *CellType, retention, advance int64) WindowCache {
	c := WindowCache{cache: newCache(i, n, cells, true), Retention: retention, Advance: advance, expired: -1}
	c.Clock = NewEventClock(i, n.Name, c.Store, statekey.WindowKey(nil, MarkStart, nil))
	return c
}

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
		c.Pages = slices.Insert(c.Pages, index, NewPage(start, true))
	}
	c.last = c.Pages[index]
	return c.last
}

// DropFirst removes the first page, whose window is closed.
func (c *WindowCache) DropFirst() {
	p := c.Pages[0]
	c.Pages = slices.Delete(c.Pages, 0, 1)
	if c.last == p {
		c.last = nil
	}
	p.closed = true
	c.drop(p)
}

// Expire deletes the windows whose retention has passed.
func (c *WindowCache) Expire() error {
	if c.Clock.Time < c.Retention {
		return nil
	}
	last := (c.Clock.Time - c.Retention) / c.Advance * c.Advance
	if last <= c.expired {
		return nil
	}
	c.expired = last
	return c.Broken(c.Store.DeleteBefore(statekey.WindowKey(nil, last+1, nil)))
}
