package rollup

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/metric"
)

// This file decides when the windows of a collector close.
//
// After an outage of ten minutes, each Prometheus server sends what it has kept, in several shards at different speeds. The first
// shard to catch up moves the greatest time of the partition by ten minutes. By the usual rule, the samples of all others would be
// late. A grace of ten minutes would prevent that, but would delay every result by ten minutes.
//
// So the collector follows each series. A series sends its samples in order, so its last sample promises that no earlier one follows.
// Each rule has its own watermark, which is the least promise of the series that it selects, with these amendments:
//
//   - A series whose last sample is in a closed window is not waited for. Its clock may be wrong, and it would delay all results for ever.
//   - A series that has ended promises nothing. It has ended with a stale marker, or if it has been silent for Config.Silence.
//   - A series that is not known yet cannot promise anything. So the watermark is the least promise of the last Config.Grace.
//   - A sender that is behind can bring new series, even to a partition that knows none of its others. So the newest sample of each
//     request is a promise too, in all partitions, for the rules that select any series of the request. And after an outage, which is a
//     gap of more than Config.Silence between two records, the watermark stands still until all senders have had the silence to come back.
//   - The watermark is at most Config.MaxDelay behind the newest sample, which limits the number of open windows. A series that is
//     further behind is not waited for.
//
// Silence and grace cannot be measured in event time, because ten minutes of that can pass in a second. Nor can they be measured by
// the clock of the task, because a replay must decide the same. They use the timestamps of the records, which say when a receiver
// got the request. A gap between two records counts only up to a limit, so the clock all but stops during an outage. The
// clock follows the greatest timestamp, because the clocks of receivers differ. If that of one receiver was far ahead and is corrected,
// time would stand still until it has got there. So when the other timestamps have moved by Config.Silence, the clock follows them.
//
// A single sender may send only once a minute. Its results would wait for several more requests until the grace is over. So after the last
// request, a receiver writes a few batches which say that it is idle. They count for the grace, but not for the silence.
//
// Closing a window takes a look at every series and a report to every merger, and dashboards divide the results of one rule by those of
// another. So a rule that could close a window waits up to metric.ClosingDelay for the others.
//
// If only one partition has an outage, all requests fail, and the others get the same samples again and again. Their series would seem
// silent, and windows would close before the senders come back. So the records of a receiver whose writes fail do not move the clock.
//
// A partition without samples would hold back all others. The idle timeout of the app is no answer: if all senders pause, it would
// close windows of which only some collectors have sent their cells. So a collector never counts as idle. Instead, a receiver also
// writes an empty batch to the partitions that a request has no samples for.
//
// The rejected alternative is to follow senders. But a request does not say which server or shard has sent it.

// eventTime is the event time of a collector. All times are in milliseconds.
type eventTime struct {
	// Watermark is the least watermark of the rules. It never goes back.
	Watermark int64
	// Forgotten is the greatest time of a sample whose series was selected and has been removed.
	Forgotten int64
	// First and Newest are the times of the newest sample in the first request and in all requests. They are not after Received.
	// But if the oldest records are missing, First is the time by which all series have repeated their labels.
	First, Newest int64
	// Received is the greatest timestamp of a record, and Clock the time for which records have been received.
	Received, Clock int64
	// Lagging is like Received for the records since the last one that has reached Received, or 0. Lagged is how far it has moved.
	Lagging, Lagged int64
	// Idle is the time for which receivers have said that they are idle, and IdleUntil the timestamp of the last such batch.
	Idle, IdleUntil int64
	// Ages has the age of each of progress.Promises. Promised is the result of now at the last of them.
	Ages     []int64
	Promised int64
	// Ready is the result of now since which a rule could close a window, plus one. It is 0 if none can.
	Ready int64
	// OutageEnds is the Clock until which promises do not move the watermark.
	OutageEnds int64
}

// progress is the event time of one rule in a collector.
type progress struct {
	// Closed is the end of the last closed window, and Watermark the time up to which windows can be closed.
	Closed, Watermark int64
	// Promises are the least promises of the last Config.Grace, the oldest first.
	Promises []int64
	// Behind is the least time of the newest sample of a request since the last promise, or 0.
	Behind int64
}

// waitsFor reports whether the rule waits for a sender that has reached a time. A new rule has closed the windows that it has missed.
func (p *progress) waitsFor(time int64) bool { return time >= min(p.Closed, p.Watermark) }

// now returns the time in which the grace is measured.
func (p *eventTime) now() int64 { return p.Clock + p.Idle }

// receive notes a record with a timestamp.
func (p *eventTime) receive(timestamp int64, b *metric.Contents, l limits) {
	switch {
	case p.Received == 0:
		p.Received = timestamp
	case b.Idle:
		p.Idle += min(max(0, timestamp-max(p.Received, p.IdleUntil)), l.grace/2)
		p.IdleUntil = timestamp
	case !b.Failing:
		p.moveClock(timestamp, l)
	}
	p.Newest = max(p.Newest, min(b.Newest, timestamp))
	p.First = cmp.Or(p.First, p.Newest)
}

// moveClock moves the clock to a timestamp. Jumps between the clocks of receivers must not add up to time that has not passed.
func (p *eventTime) moveClock(timestamp int64, l limits) {
	step := l.silence / 4
	switch {
	case timestamp >= p.Received:
	case p.Lagging == 0 || timestamp < p.Lagging-l.silence:
		p.Lagging = timestamp
		p.Lagged = max(0, p.Lagged-step)
	case timestamp > p.Lagging:
		p.Lagged += min(timestamp-p.Lagging, step)
		p.Lagging = timestamp
	}
	if timestamp < p.Received && p.Lagged <= l.silence {
		return
	}
	if timestamp-p.Received > l.silence && p.Clock >= p.OutageEnds {
		p.OutageEnds = p.Clock + l.silence
	}
	p.Clock += min(max(0, timestamp-p.Received), step)
	p.Received = timestamp
	p.Lagging = 0
	p.Lagged = 0
}

// isAlive reports whether windows can wait for a series, by its fields with these names.
func (p *eventTime) isAlive(time int64, heard uint32, l limits) bool {
	return int64(uint32(p.Clock)-heard) <= l.silence && time >= p.Newest-l.maxDelay
}

// noteRequest lets rules wait for the sender of a batch.
func (c *collector) noteRequest(b *metric.Contents) {
	if b.Newest == 0 || b.Newest < c.head.Newest-c.limits.maxDelay {
		return
	}
	note := func(r *collectedRule) {
		waits := r != nil && r.waitsFor(b.Newest)
		if waits && (r.Behind == 0 || b.Newest < r.Behind) {
			r.Behind = b.Newest
		}
	}
	for _, id := range b.Rules {
		note(c.byID[id])
		if id == metric.EveryRule {
			for _, r := range c.rules {
				note(r)
			}
		}
	}
}

// advance moves the watermarks after a record. Finding the least promises can take long, so it happens only eight times within the grace.
func (c *collector) advance() {
	p := &c.head.eventTime
	l := c.limits
	if elapsed := p.now() - p.Promised; elapsed >= l.grace/8 {
		for i := range p.Ages {
			p.Ages[i] += min(elapsed, l.grace/2) // half of the grace is left after an outage
		}
		p.Ages = append(p.Ages, 0)
		p.Promised = p.now()
		for len(p.Ages) > 1 && p.Ages[1] >= l.grace {
			p.Ages = p.Ages[1:]
		}
		c.findSlowest()
		for _, r := range c.rules {
			r.Promises = append(r.Promises, min(r.slowestAt, cmp.Or(r.Behind, never), p.Newest))
			r.Promises = r.Promises[max(0, len(r.Promises)-len(p.Ages)):]
			r.Behind = 0
			if p.Ages[0] >= l.grace && p.Clock >= p.OutageEnds && len(r.Promises) == len(p.Ages) {
				r.Watermark = max(r.Watermark, slices.Min(r.Promises))
			}
		}
		c.takeCensus()
	}
	least := p.Newest
	for _, r := range c.rules {
		r.Watermark = max(r.Watermark, p.Newest-l.maxDelay)
		least = min(least, r.Watermark)
	}
	p.Watermark = max(p.Watermark, least)
}

// findSlowest finds the series with the least promise for each rule.
func (c *collector) findSlowest() {
	for _, r := range c.rules {
		r.slowest = 0
		r.slowestAt = never
		r.step = 0
	}
	for i := range c.pages {
		for _, h := range c.pages[i].holders(&c.head.eventTime, c.limits) {
			h.rule.step = max(h.rule.step, int64(h.step))
			if h.promise < h.rule.slowestAt {
				h.rule.slowest = h.id
				h.rule.slowestAt = h.promise
			}
		}
	}
}

// isTimeToClose reports whether the rules close the windows that their watermarks have reached.
func (c *collector) isTimeToClose() bool {
	var latest int64
	for _, r := range c.rules {
		if end := r.lastEnd(r.Watermark); end > r.Closed {
			latest = max(latest, end)
		}
	}
	if latest == 0 {
		return false
	}
	h := &c.head
	h.Ready = cmp.Or(h.Ready, h.now()+1)
	isBehind := func(r *collectedRule) bool { return r.lastEnd(latest) > max(r.Closed, r.Watermark) }
	if h.now()+1-h.Ready < metric.ClosingDelay.Milliseconds() && slices.ContainsFunc(c.rules, isBehind) {
		return false
	}
	h.Ready = 0
	return true
}
