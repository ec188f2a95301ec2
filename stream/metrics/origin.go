package metrics

import (
	"cmp"
	"hash/maphash"
	"maps"
	"strings"

	"github.com/leatlog/leat/internal/metric"
)

// This file guesses where a new counter with an old start time comes from.
//
// Many OpenTelemetry SDKs give each counter the start time of its process. Suppose that a process has run for a day, and a new series of
// it arrives with the value 5. These may be its first five errors, for which an alert waits. Or somebody has added a label to a counter
// whose growth has counted long ago. A rollup cannot tell, because it has only the series of one partition. A receiver sees the whole
// request: in the first case the other series of the process go on, and in the second one those of that metric have all changed.
//
// The buckets, the count and the sum of a classic histogram are separate series, but must share one verdict. Otherwise a bucket could
// grow by more than +Inf. So they are judged by the histogram's count, and never by their own values.
//
// The guess is written to the topic with the sample, so a replay decides the same.

// startTolerance is how far the start times of the counters of one process usually differ, in milliseconds.
const startTolerance = 4096

// fewEvents limits the first value of a series that has just appeared. A larger one may be an old metric that a filter now lets through.
const fewEvents = 100

// isHistogramPart reports whether a point is named like a series of a classic histogram or summary.
func (p *point) isHistogramPart() bool {
	name := p.Labels.Name()
	return strings.HasSuffix(name, "_bucket") || strings.HasSuffix(name, "_count") || strings.HasSuffix(name, "_sum")
}

// hasFewEvents reports whether a point's counter or whole histogram is known to be small. Remote write spreads the parts of a
// histogram over several requests, so only OTLP can show that for a classic histogram.
func (p *point) hasFewEvents() bool {
	switch {
	case p.Histogram != nil:
		return p.Histogram.Count < fewEvents
	case p.isHistogramPart():
		return p.isOfSmallHistogram
	}
	return p.Value < fewEvents
}

// instrument identifies the series of one metric of one process.
type instrument struct {
	name, job, instance string
	start               int64
}

func instrumentOf(p *point) uint64 {
	return maphash.Comparable(keySeed, instrument{p.Labels.Name(), p.Labels.Get("job"), p.Labels.Get("instance"), p.Start})
}

// sighting has the time of the first sample of an instrument, and the minute since the Unix epoch in which it was last noted.
type sighting struct{ first, noted int64 }

// instruments has those that have had samples lately. There are at most as many as series have had their labels written in that time.
type instruments map[uint64]sighting

// judge sets the origin of the new series of a request, and notes its instruments. The points still have their labels.
func (seen instruments) judge(q *request) {
	points := q.points
	remembered := cmp.Or(q.config.Rollup.MaxDelay, metric.DefaultMaxDelay).Milliseconds()
	var known *knownSenders
	for i := range points {
		p := &points[i]
		if p.Start == 0 || p.Delta || !p.needsLabels || p.isLeftOut {
			continue
		}
		id := instrumentOf(p)
		was, found := seen[id]
		if !found {
			was.first = p.Time
		}
		seen[id] = sighting{was.first, q.now.Unix() / 60}
		if !p.isNew || p.Time-p.Start <= lookback.Milliseconds() {
			continue
		}
		if known == nil {
			known = findKnownSenders(points)
		}
		start := p.Start / startTolerance
		isOfKnownProcess := known.starts[start-1] || known.starts[start] || known.starts[start+1]
		switch {
		case was.first < p.Time && !known.instruments[id]: // the counter has been relabeled
			p.Origin = metric.MayHaveCounted
		case isOfKnownProcess && p.hasFewEvents():
			p.Origin = metric.Appeared
		case p.isHistogramPart() && p.Time-p.Start > remembered: // each collector would judge its parts by what it has forgotten
			p.Origin = metric.MayHaveCounted
		}
	}
}

// knownSenders describes the series of a request that the topic has had before. starts has their start times in units of startTolerance.
type knownSenders struct {
	instruments map[uint64]bool
	starts      map[int64]bool
}

func findKnownSenders(points []point) *knownSenders {
	known := &knownSenders{map[uint64]bool{}, map[int64]bool{}}
	for i := range points {
		if p := &points[i]; p.Start != 0 && !p.isNew && !p.isLeftOut {
			known.instruments[instrumentOf(p)] = true
			known.starts[p.Start/startTolerance] = true
		}
	}
	return known
}

// sweep removes the instruments that have ended: their series would have repeated their labels by now. minute counts from the Unix epoch.
func (seen instruments) sweep(minute int64) {
	maps.DeleteFunc(seen, func(_ uint64, s sighting) bool { return minute-s.noted > 2*seriesMinutes })
}
