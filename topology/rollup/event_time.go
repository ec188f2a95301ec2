package rollup

import (
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/metric"
)

// This file decides when the windows of a collector close.
//
// After an outage of ten minutes, each Prometheus server sends what it has kept, in several shards at different speeds. The first
// shard to catch up moves the greatest time of the partition by ten minutes. By the usual rule, the samples of all others would be
// late. A grace of ten minutes would prevent that, but would delay every result by ten minutes.
//
// So the collector follows each series. A series sends its samples in order, so its last sample promises that no earlier one follows.
// The watermark is the least of these promises, with these amendments:
//
//   - A series that has ended promises nothing. It has ended with a stale marker, or if it has been silent for Config.Silence.
//   - A series that is not known yet cannot promise anything. So the watermark is the least promise of the last Config.Grace.
//   - A sender that is behind can bring new series, even to a partition that knows none of its others. So the newest sample of each
//     request is a promise too, in all partitions. And after an outage, which is a gap of more than Config.Silence between two
//     records, the watermark stands still until all senders have had the silence to come back.
//   - The watermark is at most Config.MaxDelay behind the newest sample, which limits the number of open windows. A series that is
//     further behind is not waited for.
//
// Silence and grace cannot be measured in event time, because ten minutes of that can pass in a second. Nor can they be measured by
// the clock of the task, because a replay must decide the same. They use the timestamps of the records, which say when a receiver
// got the request. A gap between two records counts only up to a limit, so the clock all but stops during an outage. The
// clock follows the greatest timestamp, because the clocks of receivers differ. If that of one receiver was far ahead and is corrected,
// time would stand still until it has got there. So when the other timestamps have moved by Config.Silence, the clock follows them.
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
	// Watermark is the time up to which windows are closed. It never goes back.
	Watermark int64
	// First and Newest are the times of the newest sample in the first request and in all requests. They are not after Received.
	// But if the oldest records are missing, First is the time by which all series have repeated their labels.
	First, Newest int64
	// Received is the greatest timestamp of a record, and Clock the time for which records have been received.
	Received, Clock int64
	// Lagging is like Received for the records since the last one that has reached Received, or 0. Lagged is how far it has moved.
	Lagging, Lagged int64
	// Promises are the least promises of the last Config.Grace, the oldest first. Promised is the Clock at the last of them.
	Promises []promise
	Promised int64
	// Behind is the least time of the newest sample of a request since Promised, or 0.
	Behind int64
	// OutageEnds is the Clock until which promises do not move the watermark.
	OutageEnds int64
}

type promise struct{ Time, Age int64 }

// receive notes a record with a timestamp.
func (p *eventTime) receive(timestamp int64, b *metric.Contents, l limits) {
	if p.Received == 0 {
		p.Received = timestamp
	} else if !b.Failing {
		p.moveClock(timestamp, l)
	}
	newest := b.Newest
	p.Newest = max(p.Newest, min(newest, timestamp))
	if p.First == 0 {
		p.First = p.Newest
	}
	if newest >= p.Newest-l.maxDelay && (p.Behind == 0 || newest < p.Behind) {
		p.Behind = newest
	}
}

// moveClock moves the clock to a timestamp. Jumps between the clocks of receivers must not add up to time that has not passed.
func (p *eventTime) moveClock(timestamp int64, l limits) {
	step := l.silence / 4
	switch {
	case timestamp >= p.Received:
	case p.Lagging == 0 || timestamp < p.Lagging-l.silence:
		p.Lagging, p.Lagged = timestamp, max(0, p.Lagged-step)
	case timestamp > p.Lagging:
		p.Lagging, p.Lagged = timestamp, p.Lagged+min(timestamp-p.Lagging, step)
	}
	if timestamp < p.Received && p.Lagged <= l.silence {
		return
	}
	if timestamp-p.Received > l.silence && p.Clock >= p.OutageEnds {
		p.OutageEnds = p.Clock + l.silence
	}
	p.Clock += min(max(0, timestamp-p.Received), step)
	p.Received, p.Lagging, p.Lagged = timestamp, 0, 0
}

// waitsFor reports whether windows wait for a series.
func (p *eventTime) waitsFor(s *series, l limits) bool {
	return s.groups != nil && s.kind&isStale == 0 && s.silence(p) <= l.silence && s.time >= p.Newest-l.maxDelay
}

// advance moves the watermark after a record. least returns the least time of the series and requests that windows wait for, or never.
// That can take long, so it is called only eight times within the grace.
func (p *eventTime) advance(l limits, least func() int64) {
	p.Watermark = max(p.Watermark, p.Newest-l.maxDelay, plan.NoTime)
	elapsed := p.Clock - p.Promised
	if elapsed < l.grace/8 {
		return
	}
	for i := range p.Promises {
		p.Promises[i].Age += min(elapsed, l.grace/2) // half of the grace is left after an outage
	}
	p.Promises = append(p.Promises, promise{Time: min(least(), p.Newest)})
	p.Promised, p.Behind = p.Clock, 0
	for len(p.Promises) > 1 && p.Promises[1].Age >= l.grace {
		p.Promises = p.Promises[1:]
	}
	if p.Promises[0].Age >= l.grace && p.Clock >= p.OutageEnds {
		promised := int64(never)
		for _, promise := range p.Promises {
			promised = min(promised, promise.Time)
		}
		p.Watermark = max(p.Watermark, promised)
	}
}
