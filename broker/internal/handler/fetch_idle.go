package handler

import (
	"time"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// This file keeps the idle partitions of a session from costing anything.
//
// A consumer of 1,000 partitions that gets one record at a time sends a fetch for each record. Reading all partitions before and
// after the wait, and registering with each of them, takes more than a millisecond. So a partition that a fetch has read to
// its end becomes idle: it moves to a second ring, which fetches skip, and the session watches it. It moves back when it
// changes, or when the client mentions it. The partition reports a change before any request can see it. So a fetch finds
// every record that was acknowledged before, as if it had read all partitions.
//
// The result of a read also depends on things that no partition reports. So all partitions are read again if the metadata or
// the isolation level has changed, and after idleTime, which is how the client learns of a new log start.
//
// No partition becomes idle if the fetch wants more than one byte, because it then has to count the bytes of all of them,
// or if the client may be sent to a follower.
const idleTime = time.Second

// fetchView is what the results of a fetch depend on, besides its partitions.
type fetchView struct {
	image     *metadata.Image
	committed bool
	all       bool // no partition may be idle
}

// watch is the registration of a partition of a session.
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

// activate moves a partition to the end of those that are read. The caller holds mu.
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

// await calls wake when an idle partition changes, or has changed since the fetch got its items. wake must not block.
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

// again returns the items of a fetch after its wait.
func (c *fetchContext) again(items []fetchItem, view fetchView, now time.Time) []fetchItem {
	if !c.incremental {
		return items
	}
	s := c.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch != c.epoch {
		return items // the fetch will fail
	}
	clear(items)
	return s.items(items[:0], view, now)
}

// rest makes the partition of an item idle, if it has been read to its end. It reports whether the caller must call watchAll
// with it. The caller holds mu.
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

// watchAll registers items with their partitions. The caller holds no lock.
func (s *fetchSession) watchAll(items []fetchItem) {
	for i := range items {
		item := &items[i]
		p := item.partition.(partition.Watched)
		p.Watch(item.cached, item.result.HighWatermark, item.result.LeaderEpoch)
		s.mu.Lock()
		removed := item.cached.next == nil // by another request, whose Unwatch may have come too early
		s.mu.Unlock()
		if removed {
			p.Unwatch(item.cached)
		}
	}
}

// unwatchRemoved ends the registrations of the partitions that have left the session. If it has ended, all of them leave. The
// caller holds no lock.
func (s *fetchSession) unwatchRemoved(ended bool) {
	s.mu.Lock()
	if ended {
		// A fetch that is under way must fail. Its client would conclude that the idle partitions have not changed.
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

// tidy ends the registrations that a fetch has made obsolete. The caller holds no lock.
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
