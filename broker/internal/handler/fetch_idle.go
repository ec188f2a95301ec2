package handler

import (
	"time"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// This file lets fetch sessions skip their idle partitions.
//
// A consumer of 1,000 quiet partitions may send a fetch for every single record. Registering with all of those
// partitions, and reading them before and after the wait, would take over a millisecond per fetch. So once a fetch
// has read a partition to its end, the partition becomes idle: the session moves it to a second ring, which fetches
// skip, and watches it for changes. It moves back when it changes or the client mentions it. A partition reports a
// change before any request can observe it, so a fetch still finds every previously acknowledged record.
//
// Partitions don't report everything that affects a read. All partitions are therefore reread when the metadata or
// the isolation level changes. They are also reread every idleTime, which is how clients learn about a new log start
// offset.
//
// Partitions never become idle if min.bytes is greater than 1, because the fetch must then count bytes across all
// partitions. The same goes for clients that may be redirected to a follower.
const idleTime = time.Second

// fetchView holds everything that affects a fetch's results, other than the partitions' contents.
type fetchView struct {
	image     *metadata.Image
	committed bool
	all       bool // no partition may be idle
}

// watch is a session's subscription to changes in one partition.
type watch struct {
	partition partition.Watched
	cached    *cachedPartition
}

// Changed implements [partition.Watcher].
func (c *cachedPartition) Changed() {
	s := c.session
	s.mu.Lock()
	defer s.mu.Unlock()
	c.watched = nil
	if !c.idle {
		return
	}
	s.activate(c)
	s.missed = true
	if s.wake != nil {
		s.wake()
	}
}

// activate moves a partition to the end of the active ring. The caller must hold mu.
func (s *fetchSession) activate(c *cachedPartition) {
	unlink(c)
	c.idle = false
	link(&s.root, c)
}

// items appends the partitions that a fetch has to read, in their order. The caller holds mu.
func (s *fetchSession) items(dst []fetchItem, view fetchView, now time.Time) []fetchItem {
	if view != s.view || now.Sub(s.viewed).Abs() >= idleTime {
		for s.idle.next != &s.idle {
			s.activate(s.idle.next)
		}
		s.view = view
		s.viewed = now
	}
	s.missed = false
	s.wake = nil
	for c := s.root.next; c != &s.root; c = c.next {
		dst = append(dst, c.fetchItem)
		dst[len(dst)-1].cached = c
	}
	return dst
}

// await arranges for wake to be called when an idle partition changes. If one has already changed since the fetch
// listed its partitions, wake is called immediately. wake must not block.
func (c *fetchContext) await(wake func()) {
	if !c.incremental {
		return
	}
	s := c.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch != c.epoch || s.missed {
		wake()
		return
	}
	s.wake = wake
}

// again returns the partitions to read after a fetch has waited, including any that are no longer idle.
func (c *fetchContext) again(items []fetchItem, view fetchView, now time.Time) []fetchItem {
	if !c.incremental {
		return items
	}
	s := c.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch != c.epoch {
		return items // the session has moved on or ended, so this fetch will fail anyway
	}
	clear(items)
	return s.items(items[:0], view, now)
}

// rest marks the item's partition as idle if it has been read to its end. If rest returns true, the caller must pass
// the item to watchAll. The caller must hold mu.
func (s *fetchSession) rest(item *fetchItem) (unwatched bool) {
	r := &item.result
	c := item.cached
	end := r.HighWatermark
	if item.committed {
		end = r.LastStableOffset
	}
	p, ok := item.partition.(partition.Watched)
	caughtUp := r.Err == nil && r.DivergingEpoch < 0 && item.offset >= end
	if !ok || s.view.all || !caughtUp {
		return false
	}
	watchesOther := c.watched != nil && c.watched != p
	if c.next == nil || watchesOther {
		return false
	}
	unlink(c)
	link(&s.idle, c)
	unwatched = c.watched == nil
	c.idle = true
	c.watched = p
	return unwatched
}

// watchAll starts watching the items' partitions. The caller must not hold any locks.
func (s *fetchSession) watchAll(items []fetchItem) {
	for i := range items {
		item := &items[i]
		p := item.partition.(partition.Watched)
		p.Watch(item.cached, item.result.HighWatermark, item.result.LeaderEpoch)
		s.mu.Lock()
		removed := item.cached.next == nil // another request may have removed it, and called Unwatch before our Watch
		s.mu.Unlock()
		if removed {
			p.Unwatch(item.cached)
		}
	}
}

// unwatchRemoved stops watching the partitions that were removed from the session. If ended is set, it removes all
// partitions first. The caller must not hold any locks.
func (s *fetchSession) unwatchRemoved(ended bool) {
	s.mu.Lock()
	if ended {
		// Fail any in-flight fetch. Otherwise its client would conclude that the idle partitions haven't changed.
		s.epoch = finalEpoch
		if s.wake != nil {
			s.wake()
		}
		for key := range s.partitions {
			s.remove(key)
		}
	}
	removed := s.removed
	s.removed = nil
	s.mu.Unlock()
	for _, w := range removed {
		w.partition.Unwatch(w.cached)
	}
}

// tidy cancels the watches of partitions and sessions that a fetch has removed. The caller must not hold any locks.
func (s *fetchSessions) tidy(c *fetchContext) {
	if c.session != nil {
		c.session.unwatchRemoved(false)
	}
	s.mu.Lock()
	ended := s.ended
	s.ended = nil
	s.mu.Unlock()
	for _, session := range ended {
		session.unwatchRemoved(true)
	}
}
