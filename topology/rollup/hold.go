package rollup

import "github.com/leatlog/leat/internal/plan/metric"

// This file keeps the windows of a group open while one of its series is behind.
//
// Suppose that it is 12:20, and a sample for 12:00 arrives. Its series lags by 20 minutes. A series sends its samples in order, so
// it has promised only that nothing before 12:00 will follow. The collector holds the series' groups at 12:00, and tells their mergers.
// A merger closes a group's windows only up to the earliest hold of any collector. Other groups go on with the watermark.
//
// The series can end without notice, so its groups don't wait forever. They give up when its lag has doubled, or when it has been
// silent for Config.Silence while other requests arrived. The first limit matters for series that always lag by a few seconds, as
// cAdvisor's do: when one ends, it costs seconds and not minutes.
//
// The rejected alternative is to follow senders. A request doesn't say which server or shard has sent it.

// hold keeps a group's windows open. Each field is a time up to which windows may close, or the constant [never] for
// no limit.
type hold struct {
	// promised is the time up to which all of the group's lagging series have delivered their samples, as of the current
	// review. behind follows promised with a delay of limits.leeway, in case the lagging sender has further series that
	// haven't arrived yet.
	behind   trailingTime
	promised int64
	// doubted precedes the first window whose growth may have to be taken back. See counter.go.
	doubted int64
	// announced is the hold time that was last sent to the merger, so that only changes are sent.
	announced int64
}

// until returns the time up to which the group's windows may close. A nil hold holds nothing.
func (h *hold) until() int64 {
	if h == nil {
		return never
	}
	return min(h.behind.Time, h.doubted)
}

// holdAt rounds a promise down to the end of a window, so that a hold changes only once per window.
func (r *rule) holdAt(promise int64) int64 {
	if promise == never {
		return never
	}
	return r.lastEnd(promise)
}

// ensureHold returns the group's hold, creating an empty one if needed.
func (g *group) ensureHold() *hold {
	if g.hold == nil {
		g.hold = &hold{behind: trailingTime{Time: never}, promised: never, doubted: never, announced: never}
		g.rule.held = append(g.rule.held, g)
	}
	return g.hold
}

func (s *series) isBehind(l limits) bool { return int64(s.lag) > l.leeway() }

// promise returns the time up to which windows can close without the series' next sample. waits is false if windows
// don't need to wait for this series.
func (s *series) promise(m *moment, l limits) (time int64, waits bool) {
	if !s.isBehind(l) || s.silence(m) > l.Silence {
		return 0, false
	}
	return max(s.time, m.Newest-2*int64(s.lag), m.oldest(l)), true
}

// updateHolds recomputes the holds of all groups, and reports whether any has released a window.
func (c *collector) updateHolds() (released bool) {
	now := &c.head.moment
	for _, r := range c.rules {
		r.slowest = slowest{}
		for _, g := range r.held {
			g.hold.promised = never
			g.hold.doubted = never
		}
	}
	jump := make([]growth, 0, 1)
	for slot, s := range c.all() {
		switch packed := c.climbAt(slot); {
		case packed.isFresh():
			s.holdGroups(new(packed.unpack(s, jump)), now, c.head.Limits)
		case s.isInDoubt():
			s.holdGroups(s.more.doubt, now, c.head.Limits)
		case s.isBehind(c.head.Limits):
			s.holdGroups(nil, now, c.head.Limits)
		}
	}
	for _, r := range c.rules {
		for _, g := range r.held {
			g.hold.behind.follow(r.holdAt(g.hold.promised), now.Clock, c.head.Limits)
			released = released || g.hold.until() > g.hold.announced
		}
	}
	return released
}

// expireHolds is called instead of updateHolds while time is paused after an outage. The senders may not have
// returned yet, so it releases only the windows that are older than MaxDelay.
func (c *collector) expireHolds() (released bool) {
	for _, r := range c.rules {
		oldest := r.lastEnd(c.head.oldest(c.head.Limits))
		for _, g := range r.held {
			g.hold.behind.raise(oldest)
			g.hold.doubted = max(g.hold.doubted, oldest)
			released = released || g.hold.until() > g.hold.announced
		}
	}
	return released
}

// holdGroups keeps the series' groups open for the windows that it may still change, because it is lagging or its
// growth is in doubt. d is the series' doubt, or nil.
func (s *series) holdGroups(d *doubt, now *moment, l limits) {
	promise, isBehind := s.promise(now, l)
	doubted, isDoubted := s.doubtedSample(d, now, l)
	for g := range s.groups.all {
		if g.rule.leavesOut(s) {
			continue
		}
		if isBehind {
			h := g.ensureHold()
			h.promised = min(h.promised, promise)
			g.rule.slowest.note(s)
		}
		if isDoubted {
			h := g.ensureHold()
			h.doubted = min(h.doubted, g.rule.lastEnd(doubted-1))
		}
	}
}

func (h *hold) append(dst []byte) []byte {
	return metric.AppendInts(h.behind.append(dst), h.doubted, h.announced)
}

func readHold(d *metric.Decoder) hold {
	return hold{behind: readTrailingTime(d), doubted: d.Int(), announced: d.Int()}
}
