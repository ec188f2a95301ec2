package rollup

import (
	"cmp"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/metric"
)

// series is what a collector knows about a series. The labels are only in the store. It has 64 bytes.
type series struct {
	id uint64
	// time is that of the last sample, which can be a stale marker. It is 0 in a free slot.
	time int64
	// value is the last value, and valueTime its time, or 0 if there is none.
	valueTime int64
	value     float64
	// heard has the lower half of eventTime.Clock at the arrival of the last sample, which is enough for a silence of 49 days.
	heard uint32
	// replica has sent the last sample. step is the time between two of its samples, or 0 if that is not known yet.
	replica uint32
	step    int32
	kind    kind
	// groups has the group of the series in each rule that selects it.
	groups *groupList
	// more is nil unless the series is a histogram or has deltas.
	more *seriesMore
}

type seriesMore struct {
	histogram *metric.Histogram
	// deltas has the times of the last deltas after the watermark, in order. Exporters send several requests at once, so deltas
	// can overtake each other. Dropping one would lose its increase, whereas the next sample of a counter makes up for a dropped one.
	deltas []int64
}

// maxDeltas limits the time that a sample takes, however close together the samples of its series are.
const maxDeltas = 1024

type kind uint8

const (
	isStale kind = 1 << iota
	isHistogram
)

// refuses returns the reason why a sample does not count, or "".
//
// Replicas of Prometheus scrape a target at the same interval, but at different times. A series stays with its replica, and changes
// to another one when that has a sample for which the own one is due. So the samples that count are about one interval apart,
// whichever replica fails or falls behind, and a counter does not seem to fall because two samples are very close.
func (s *series) refuses(r *metric.Reading, p *eventTime, l limits) plan.DropReason {
	switch elapsed := r.Time - s.time; {
	case s.time == 0:
	case r.Replica != s.replica:
		// While the interval is not known, it is only certain to be less than the silence. A shorter wait could change the replica
		// with every sample, and the interval would never be known.
		due := cmp.Or(int64(s.step)*9/10, min(l.silence/2, lookback))
		if hasNoValue(r) { // the scrape can have failed for that replica alone
			due = lookback
		} else if s.kind&isStale != 0 {
			due = 1
		}
		if elapsed < due {
			return plan.DropReplica
		}
	case elapsed > 0:
	case !r.Delta && elapsed < 0 && -elapsed < int64(s.step) && s.replica == 0 && s.kind&isStale == 0:
		// It lies between the last two samples, so it is not a repeated one. Older samples could be either.
		return plan.DropUnorderedSample
	case !r.Delta && r.Time <= p.Received+l.grace && s.time > p.Received+l.grace:
		// The last sample was from the future, and blocks the series until its time has come.
		return plan.DropUnorderedSample
	case !r.Delta || s.more == nil || elapsed == 0 || slices.Contains(s.more.deltas, r.Time):
		return plan.DropDuplicate
	case r.Time <= p.Watermark || len(s.more.deltas) == maxDeltas && r.Time < s.more.deltas[0]:
		return plan.DropLateSample // or a duplicate, which is not known any more
	}
	return ""
}

// hasNoValue reports whether a sample is a stale marker or another NaN. Both end a series, because NaN would spoil a running total
// for ever.
func hasNoValue(r *metric.Reading) bool { return r.Histogram == nil && math.IsNaN(r.Value) }

// increase returns how much a sample adds to its counter or histogram. first is set if that is all of a counter whose start is
// not known.
func (s *series) increase(r *metric.Reading) (value float64, histogram *metric.Histogram, first bool) {
	value, histogram = r.Value, r.Histogram
	switch {
	case r.Delta:
	case s.valueTime == 0 || r.Time-s.valueTime > forgetAfter || (histogram != nil) != (s.kind&isHistogram != 0):
		first = r.Start == 0 || r.Start >= r.Time || r.Time-r.Start > lookback
	case r.Start > s.valueTime && r.Start < r.Time: // it has restarted, and may have passed its former value already
	case histogram != nil:
		histogram = metric.Increase(s.more.histogram, histogram)
	case value >= s.value:
		value -= s.value
	}
	// One absurd value must not make a running total infinite for ever.
	isSane := func(f float64) bool { return math.Abs(f) < 1e200 }
	if !isSane(value) || !r.Delta && !isSane(s.value) {
		value = 0
	}
	if histogram != nil && !isSane(histogram.Sum) {
		histogram = new(*histogram)
		histogram.Sum = 0
	}
	return value, histogram, first
}

// remember makes a sample the last one of the series.
func (s *series) remember(r *metric.Reading, clock, watermark int64) {
	if s.more == nil && (r.Delta || r.Histogram != nil) {
		s.more = &seriesMore{}
	}
	if s.heard = uint32(clock); r.Delta {
		at, _ := slices.BinarySearch(s.more.deltas, r.Time)
		deltas := slices.Insert(s.more.deltas, at, r.Time)
		old, _ := slices.BinarySearch(deltas, watermark+1)
		s.more.deltas = slices.Delete(deltas, 0, max(old, len(deltas)-maxDeltas))
	}
	if r.Time < s.time {
		return
	}
	switch {
	case s.time == 0 || hasNoValue(r):
	case r.Replica == s.replica:
		s.step = int32(min(r.Time-s.time, lookback, cmp.Or(2*int64(s.step), lookback))) // one gap is not a new interval
	default:
		// The former replica may only seem overdue because the interval has grown. With the old step, the replicas would then take
		// turns for ever. The next sample of the new replica corrects the step.
		s.step = int32(min(2*int64(s.step), lookback))
	}
	s.time, s.replica = r.Time, r.Replica
	switch {
	case hasNoValue(r):
		s.kind |= isStale // the value stays, because a counter continues after a failed scrape
	case r.Histogram != nil:
		s.valueTime, s.value, s.kind, s.more.histogram = r.Time, 0, isHistogram, r.Histogram
	default:
		s.valueTime, s.value, s.kind = r.Time, r.Value, 0
	}
}

// existsAt reports whether the last sample is still valid at a later time.
func (s *series) existsAt(time int64) bool {
	return s.kind&isStale == 0 && s.time != 0 && s.time <= time && time-s.time < lookback
}

// silence returns for how long no sample has arrived.
func (s *series) silence(p *eventTime) int64 { return int64(uint32(p.Clock) - s.heard) }

// expected returns a guess at the next sample. The journal has only the difference from it.
func (s *series) expected() metric.Reading {
	return metric.Reading{Time: s.time + int64(s.step), Value: s.value, Replica: s.replica}
}

// append appends the series for a snapshot. The id and the groups follow from the labels.
func (s *series) append(dst []byte, p *eventTime) []byte {
	dst = metric.AppendInts(dst, p.Newest-s.time, s.silence(p), s.time-s.valueTime, int64(s.replica), int64(s.step), int64(s.kind))
	if dst = metric.AppendFloat(dst, s.value, 0); s.more == nil {
		return metric.AppendInts(dst, 0)
	}
	dst = metric.AppendInts(metric.AppendInts(dst, 1, int64(len(s.more.deltas))), s.more.deltas...)
	return metric.AppendHistogram(dst, cmp.Or(s.more.histogram, noObservations))
}

func (s *series) read(d *metric.Decoder, p *eventTime) {
	s.time, s.heard = p.Newest-d.Int(), uint32(p.Clock-d.Int())
	s.valueTime, s.replica, s.step, s.kind, s.value = s.time-d.Int(), uint32(d.Int()), int32(d.Int()), kind(d.Int()), d.Float(0)
	if d.Int() == 0 {
		return
	}
	s.more = &seriesMore{}
	for range d.Count() {
		s.more.deltas = append(s.more.deltas, d.Int())
	}
	s.more.histogram = d.Histogram()
}
