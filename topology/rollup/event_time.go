package rollup

import (
	"cmp"

	"github.com/leatlog/leat/internal/plan/metric"
)

// This file decides how far time has advanced in a collector. Three rules say when a window closes:
//
//  1. A window closes one grace after its end, once any sample has reached that end. The watermark is the time up to which that
//     is true. It depends on no particular series, so a pod that ends without a stale marker delays nothing.
//  2. A series that is behind holds its own groups, and no others. See hold.go.
//  3. After an outage, time stands still for as long again, up to Config.Silence. Senders back off exponentially, so they need
//     about that long to return. From then on, the senders that are still catching up are behind, and rule 2 covers them.
//
// No window stays open once it is Config.MaxDelay behind the newest sample. That bounds the memory, and keeps results young enough
// for their servers.
//
// A replay must decide the same, so no rule reads the task's clock. All waiting is measured by the records' timestamps, which say when
// a receiver got the request. Receivers keep that clock running in every partition: they write empty batches to the partitions for
// which a request has no samples, and idle batches for a while after the last request.

// limits are the durations of a Config in milliseconds.
type limits struct{ Grace, Silence, MaxDelay int64 }

// leeway returns how old a sample may be on arrival before its series counts as lagging.
func (l limits) leeway() int64 { return l.Grace / 2 }

// tick returns the granularity of the collector's waits. It is also the usual minimum time between two reviews.
func (l limits) tick() int64 { return l.Grace / 16 }

// moment is a snapshot of a collector's clocks. The journal records one with each record and review, so that a replay
// makes the same decisions. All times are in milliseconds since the Unix epoch.
type moment struct {
	// Received is the current record's timestamp. Clock follows the timestamps, but never goes back.
	Received, Clock int64
	// Requested is the Clock at the last request of a healthy receiver.
	Requested int64
	// Newest is the latest sample time seen in any partition. For a sample dated in the future, its arrival time is used
	// instead.
	Newest int64
	// Watermark is the time up to which windows are closed, except in held groups. It never goes back.
	Watermark int64
	// PausedUntil is the Clock at which time continues after an outage, or 0 if time is running.
	PausedUntil int64
}

func (m *moment) append(dst []byte) []byte {
	return metric.AppendInts(dst, m.Clock, m.Clock-m.Received, m.Clock-m.Requested, m.Clock-m.Newest, m.Clock-m.Watermark, m.PausedUntil)
}

func readMoment(d *metric.Decoder) moment {
	m := moment{Clock: d.Int()}
	m.Received = m.Clock - d.Int()
	m.Requested = m.Clock - d.Int()
	m.Newest = m.Clock - d.Int()
	m.Watermark = m.Clock - d.Int()
	m.PausedUntil = d.Int()
	return m
}

// oldest returns the time before which no window stays open.
func (m *moment) oldest(l limits) int64 { return m.Newest - l.MaxDelay }

func (m *moment) isPaused() bool { return m.PausedUntil != 0 }

// eventTime is the event time of a collector.
type eventTime struct {
	moment
	// Reached follows Newest. It trails by the leeway, so that the first request after a quiet period can't close a window
	// just before the other senders' requests arrive.
	Reached trailingTime
	Gaps    recentGaps
	// SlowTimestamp is the greatest record timestamp that lagged the Clock by more than the grace period. moveClock
	// measures elapsed time by its increases. It never decreases, because alternating records from two slow receivers
	// would otherwise look like passing time.
	SlowTimestamp int64

	// FirstClock and FirstNewest are Clock and Newest at the first request.
	FirstClock, FirstNewest int64
	// Watching is the time since which the collector has known all series. It equals FirstNewest, unless the topic's oldest
	// records are missing. In that case, it is the time by which all series have repeated their labels.
	Watching int64
	// Forgotten is the latest sample time among the forgotten series that a rule had selected. If a seemingly new series
	// sends a sample that old, the sample may already have been counted.
	Forgotten int64
}

// receive updates the clocks for a new record, and reports whether the Clock has advanced.
func (p *eventTime) receive(timestamp int64, b *metric.Contents, l limits) (ticked bool) {
	before := p.Clock
	p.moveClock(timestamp, l)
	p.FirstClock = cmp.Or(p.FirstClock, p.Clock)
	p.Requested = cmp.Or(p.Requested, p.Clock)
	if !b.Idle {
		p.noteRequest(b.Failing, l)
	}
	if p.Clock >= p.PausedUntil {
		p.PausedUntil = 0
	}
	p.Newest = max(p.Newest, min(b.Newest, timestamp))
	p.FirstNewest = cmp.Or(p.FirstNewest, p.Newest)
	p.Watching = cmp.Or(p.Watching, p.Newest)
	return p.Clock > before
}

// moveClock advances the Clock to a timestamp.
//
// If a receiver's clock was an hour ahead and has been corrected, all timestamps are before the Clock. Standing still would stop
// the results for an hour. Instead, the Clock runs at half speed until the timestamps have caught up with it.
func (p *eventTime) moveClock(timestamp int64, l limits) {
	p.Received = timestamp
	p.Clock = max(p.Clock, timestamp)
	if timestamp < p.Clock-l.Grace && timestamp > p.SlowTimestamp {
		elapsed := min(timestamp-p.SlowTimestamp, l.Grace)
		p.Clock += elapsed / 2
		p.SlowTimestamp = timestamp
	}
}

// noteRequest pauses time if a request ends an outage.
func (p *eventTime) noteRequest(failing bool, l limits) {
	gap := p.Clock - p.Requested
	if failing { // the receiver couldn't take requests, so the whole gap was an outage
		p.pause(gap, l)
		return
	}
	p.Requested = p.Clock
	// An unusually long gap means that the senders were cut off, so pause time. Don't extend an existing pause, though,
	// or a sender with infrequent requests would keep time paused forever.
	if usual := p.Gaps.longest(); usual > 0 && !p.isPaused() {
		p.pause(gap-usual, l)
	}
	p.Gaps.note(gap, p.Clock)
}

// recentGaps remembers the longest gap between two requests for one to two minutes. A gap counts only up to longestRound, so that
// one outage doesn't make the next one look usual.
type recentGaps struct {
	// Current is the longest gap in the period that began at the Clock value Since. Previous is the longest gap in the
	// period before.
	Current, Previous, Since int64
}

func (g *recentGaps) longest() int64 { return max(g.Current, g.Previous) }

func (g *recentGaps) note(gap, clock int64) {
	if clock-g.Since >= longestRound {
		*g = recentGaps{Previous: g.Current, Since: clock}
	}
	g.Current = max(g.Current, min(gap, longestRound))
}

// pause stops time after an outage of the given length.
func (p *eventTime) pause(outage int64, l limits) {
	if outage > l.leeway() {
		p.PausedUntil = max(p.PausedUntil, p.Clock+min(outage, l.Silence))
	}
}

// advance moves the watermark.
func (p *eventTime) advance(l limits) {
	p.Reached.follow(p.Newest, p.Clock, l)
	limit := p.Reached.Time
	if p.isPaused() { // only the windows that have become too old may close
		limit -= l.MaxDelay
	}
	p.Watermark = max(p.Watermark, min(limit, p.Clock-l.Grace))
}
