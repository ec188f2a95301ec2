package run

import (
	"slices"

	"github.com/leatlog/leat/internal/app/statekey"
	"github.com/leatlog/leat/topology/internal/graph"
)

// windowCache caches a window store, one page for each window.
type windowCache struct {
	cache
	clock eventClock
	// pages are the open windows by start. last is the one that was used last.
	pages []*page
	last  *page
	// The store keeps windows for retention after their start. Windows start at multiples of
	// advance. expired is the start of the last one that was deleted.
	retention, advance, expired int64
}

func newWindowCache(i *Instance, n *graph.Node, cells *cellType, retention, advance int64) windowCache {
	c := windowCache{cache: newCache(i, n, cells, true), retention: retention, advance: advance, expired: -1}
	c.clock = newEventClock(i, n.Name, c.store, statekey.WindowKey(nil, markStart, nil))
	return c
}

func pageOrder(p *page, start int64) int {
	return int(min(1, max(-1, p.start-start)))
}

// pageAt returns the page of the window that starts at start.
func (c *windowCache) pageAt(start int64) *page {
	if c.last != nil && c.last.start == start {
		return c.last
	}
	index, found := slices.BinarySearchFunc(c.pages, start, pageOrder)
	if !found {
		c.pages = slices.Insert(c.pages, index, newPage(start, true))
	}
	c.last = c.pages[index]
	return c.last
}

// dropFirst removes the first page, whose window is closed.
func (c *windowCache) dropFirst() {
	p := c.pages[0]
	c.pages = slices.Delete(c.pages, 0, 1)
	if c.last == p {
		c.last = nil
	}
	p.closed = true
	c.drop(p)
}

// expire deletes the windows whose retention has passed.
func (c *windowCache) expire() error {
	if c.clock.time < c.retention {
		return nil
	}
	last := (c.clock.time - c.retention) / c.advance * c.advance
	if last <= c.expired {
		return nil
	}
	c.expired = last
	return c.broken(c.store.DeleteBefore(statekey.WindowKey(nil, last+1, nil)))
}
