package rollup

import (
	"cmp"
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
)

// series is a collector's in-memory state for one series. It takes 72 bytes; the labels are kept only in the store.
type series struct {
	id uint64
	// time is the timestamp of the last sample, which may be a stale marker. It is 0 in a free slot.
	time int64
	// value is the last sample's value, or its count if it was a histogram. valueTime is that sample's timestamp, or 0 if
	// there is none.
	valueTime int64
	value     float64
	// heard is the low 32 bits of moment.Clock when the last sample arrived. That is enough to measure 49 days of silence.
	heard uint32
	// lag is how old the series' oldest sample was when its last request arrived. It is 0 if there is no point in waiting
	// for the series.
	lag int32
	// counted keeps a window from counting the series twice. The series has already been added to all windows that end
	// before time+counted. See countUntil.
	counted int32
	// replica identifies the sender of the last sample. step is its sample interval, or 0 if that isn't known yet.
	replica uint32
	step    int32
	kind    kind
	// grew gives the magnitude of the last sample's growth, which was less than 2^grew, to detect unusual jumps. start is
	// that sample's start time, encoded by startCode, to detect resets.
	grew  uint8
	start uint16
	// groups lists the series' groups, one for each rule that selects it.
	groups *groupList
	// more holds the state that most series don't need. It is nil unless the series is a histogram, sends deltas, or may
	// have two senders.
	more *seriesMore
}

type seriesMore struct {
	histogram *metric.Histogram
	// deltas lists the deltas seen since deltasSince, in order, to tell late arrivals from duplicates. Exporters send
	// several requests at once, so deltas can arrive out of order. A late delta must be accepted, because no later sample
	// includes its increase.
	deltas      []metric.DeltaKey
	deltasSince int64
	doubt       *doubt
	// debt is how far negative deltas have taken the series below its peak. See [series.withhold].
	debt float64
}

// maxDeltas limits how many deltas a series remembers, which bounds the work per sample.
const maxDeltas = 1024

type kind uint8

const (
	isStale kind = 1 << iota
	isHistogram
	// hasPassed is set if the receiver passed the last sample through to the server.
	hasPassed
	// wasEarly is set if the last sample came before it was due.
	wasEarly
	// mayRepeat is set while a seemingly new series sends old samples. The collector may have counted them already, and
	// then forgotten the series.
	mayRepeat
	// The following flags are derived from the labels and the rules. isCounter is set if a rule uses the series' growth.
	// The other two record whether the series spells its "le" value the same way as its group.
	isCounter
	hasUsualBound
	hasOtherBound

	bounds     = hasUsualBound | hasOtherBound
	fromLabels = isCounter | bounds
)

// retryTime is a rough upper bound, in milliseconds, on both the time span of one request and the delay before a
// sender retries it.
const retryTime = 60_000

// refuses returns the reason to drop a sample, or "" to accept it.
//
// Prometheus replicas scrape a target at the same interval, but at different times. A series sticks with one replica,
// and switches only when another replica delivers a sample at the time the current one's is due. Accepted samples are
// therefore about one interval apart, even if a replica fails or lags, and two nearly simultaneous samples can't make
// a counter appear to fall.
func (s *series) refuses(r *metric.Reading, p *eventTime, l limits) plan.DropReason {
	switch elapsed := r.Time - s.time; {
	case s.time == 0:
	case r.Replica != s.replica:
		// Until the interval is known, all we can assume is that it is shorter than Silence. With a shorter wait, the series
		// could switch replicas on every sample, and we would never learn the interval.
		due := cmp.Or(int64(s.step)*9/10, min(l.Silence/2, lookback))
		if hasNoValue(r) { // only that replica's scrape may have failed, so don't switch to it yet
			due = lookback
		} else if s.kind&isStale != 0 {
			due = 1
		}
		if elapsed < due {
			return rollupinfo.DropReplica
		}
	case r.Start != 0 && elapsed >= 0 && s.kind&isStale == 0 && s.isForeign(r) && elapsed < cmp.Or(int64(s.step)*3/2, lookback/2):
		return rollupinfo.DropCollision
	case elapsed > 0:
	case r.Delta:
		return cmp.Or(s.more, &seriesMore{}).refusesDelta(r, p.Forgotten)
	case elapsed == 0 && !s.endsWith(r):
		return rollupinfo.DropCollision
	case elapsed < 0 && -elapsed < int64(s.step) && s.replica == 0 && s.kind&isStale == 0:
		// The sample lies between the last two, so it can't be a duplicate. For older samples, we can't tell.
		return rollupinfo.DropUnorderedSample
	case r.Time <= p.Received+l.Grace && s.time > p.Received+l.Grace:
		// The previous sample was dated in the future, so this one isn't a duplicate. Correct samples are dropped until that
		// time.
		return rollupinfo.DropUnorderedSample
	case !p.isPaused() && min(-elapsed, s.silence(&p.moment)) > max(retryTime, 2*int64(s.step)):
		// The sample is too old, and comes after too long a silence, to be a retry. The sender's clock must have been set
		// back.
		return rollupinfo.DropUnorderedSample
	default:
		return plan.DropDuplicate
	}
	return ""
}

// endsWith reports whether the series' last sample had the same value as r.
func (s *series) endsWith(r *metric.Reading) bool {
	switch {
	case hasNoValue(r) || s.kind&isStale != 0:
		return hasNoValue(r) && s.kind&isStale != 0
	case r.Histogram != nil && s.kind&isHistogram != 0:
		return slices.Equal(metric.AppendHistogram(nil, r.Histogram), metric.AppendHistogram(nil, s.more.histogram))
	}
	return amountOf(r) == s.value
}

// findDelta returns a delta's position in m.deltas. mayBeForgotten is set if it sorts among the deltas that were removed
// from the list. That can be just a part of a millisecond's deltas.
func (m *seriesMore) findDelta(r *metric.Reading) (at int, found, mayBeForgotten bool) {
	at, found = slices.BinarySearchFunc(m.deltas, r.DeltaKey(), metric.DeltaKey.Compare)
	return at, found, at == 0 && r.Time <= m.deltasSince
}

// refusesDelta returns the reason to drop an out-of-order delta, or "". A delta at or before forgotten may already
// have been counted before the collector forgot its series.
func (m *seriesMore) refusesDelta(r *metric.Reading, forgotten int64) plan.DropReason {
	switch _, found, mayBeForgotten := m.findDelta(r); {
	case found:
		return plan.DropDuplicate
	case !r.IsFirstAttempt && (mayBeForgotten || r.Time <= forgotten):
		return rollupinfo.DropOldSample
	}
	return ""
}

// rememberDelta notes a delta, and forgets the deltas that end before a time.
func (m *seriesMore) rememberDelta(r *metric.Reading, keepFrom int64) {
	if at, _, mayBeForgotten := m.findDelta(r); !mayBeForgotten {
		m.deltas = slices.Insert(m.deltas, at, r.DeltaKey())
	}
	old, _, _ := m.findDelta(&metric.Reading{Time: keepFrom})
	old = max(old, len(m.deltas)-maxDeltas)
	if old > 0 {
		m.deltasSince = m.deltas[old-1].Time
		m.deltas = slices.Delete(m.deltas, 0, old)
	}
}

// hasNoValue reports whether a sample is a stale marker or another NaN. Both end a series, because NaN would spoil a running total
// for ever.
func hasNoValue(r *metric.Reading) bool { return r.Histogram == nil && math.IsNaN(r.Value) }

// hear records when a sample arrived, and updates the series' lag.
func (s *series) hear(r *metric.Reading, now *moment, l limits) {
	isCatchingUp := s.time != 0 && r.Time-s.time > 2*(now.Clock-s.heardAt(now))
	lag := int32(min(max(0, now.Received-r.Time), math.MaxInt32))
	switch {
	case hasNoValue(r) && r.Time > now.Watermark:
		s.lag = 0
	case hasNoValue(r):
		// Keep the previous lag. Raising it would delay a punctual series, because Prometheus sends a removed target's stale
		// markers late. Clearing it would let one failed scrape close all the windows that a lagging series has yet to fill.
	case r.Time < now.oldest(l) && !isCatchingUp: // the sender's clock is probably wrong, so don't wait for it
		s.lag = 0
	case s.heard == uint32(now.Clock):
		s.lag = max(s.lag, lag)
	default:
		s.lag = lag
	}
	s.heard = uint32(now.Clock)
}

// remember records r as the series' latest sample.
func (s *series) remember(r *metric.Reading, watermark int64) {
	if s.more == nil && (r.Delta || r.Histogram != nil) {
		s.more = &seriesMore{}
	}
	if r.Delta {
		newest := max(s.time, r.Time)
		s.more.rememberDelta(r, min(s.closedUntil(watermark)+1, newest))
	}
	if r.Time == s.valueTime && r.ID != 0 && !hasNoValue(r) { // a millisecond's last delta gives the output Last
		s.value = amountOf(r)
	}
	if r.Time <= s.time {
		return
	}
	s.kind &^= wasEarly | hasPassed
	if s.time != 0 && s.isEarly(r) {
		s.kind |= wasEarly
	}
	if r.Passed {
		s.kind |= hasPassed
	}
	switch {
	case s.time == 0 || hasNoValue(r):
	case r.Replica == s.replica:
		s.step = int32(s.stepAfter(r.Time - s.time))
	default:
		// The series has switched replicas, possibly just because the scrape interval has grown. With the old step, the
		// replicas would then alternate forever, so double it. The new replica's next sample corrects the step.
		s.step = int32(min(2*int64(s.step), lookback))
	}
	s.counted = int32(max(0, s.uncounted()-r.Time))
	s.time = r.Time
	s.replica = r.Replica
	if hasNoValue(r) {
		s.kind |= isStale
		if !s.isColliding() { // the target was down, so a restart explains the counter's decrease
			s.endDoubt()
		}
		return // the value stays, because a counter continues after a failed scrape
	}
	s.valueTime = r.Time
	s.value = amountOf(r)
	s.start = startCode(r.Start)
	s.kind = s.kind &^ (isStale | isHistogram)
	if r.Histogram != nil {
		s.kind |= isHistogram
		s.more.histogram = r.Histogram
	}
}

// existsAt reports whether the last sample is still valid at a later time.
func (s *series) existsAt(time int64) bool {
	return s.kind&(isStale|mayRepeat) == 0 && s.time != 0 && s.time <= time && time-s.time < lookback
}

// uncounted returns the earliest time at which the series hasn't been counted yet.
func (s *series) uncounted() int64 { return s.time + int64(s.counted) }

// countUntil adds the series and its last value to the windows that end at or before time, for the Last and Series
// outputs. It is called by the next sample and by the review that closes the window. Whichever comes first, each
// window counts the series only once.
func (s *series) countUntil(time int64) {
	from := s.uncounted()
	time = min(time, s.time+lookback-1)
	if time < from || !s.existsAt(time) {
		return
	}
	s.counted = int32(time + 1 - s.time)
	for g := range s.groups.all {
		if g.rule.leavesOut(s) {
			continue
		}
		for end := g.rule.windowEnd(from); end <= time; end += g.rule.every[0] {
			g.cells.at(end).addSeries(s)
		}
	}
}

// heardAt returns the Clock at which the last sample arrived.
func (s *series) heardAt(now *moment) int64 { return now.Clock - int64(uint32(now.Clock)-s.heard) }

// silence returns how long requests have been arriving without a sample for this series. It stops growing if all
// input stops.
func (s *series) silence(now *moment) int64 { return max(0, now.Requested-s.heardAt(now)) }

// expected predicts the next sample. The journal stores only the difference from the prediction.
func (s *series) expected() metric.Reading {
	return metric.Reading{Time: s.time + int64(s.step), Value: s.value, Replica: s.replica}
}

// stepAfter returns the series' interval once a sample has arrived after so many milliseconds. The interval at most
// doubles, since a longer wait may be a one-off gap.
func (s *series) stepAfter(elapsed int64) int64 {
	return min(elapsed, lookback, cmp.Or(2*int64(s.step), lookback))
}

// These flags say which optional parts follow in an encoded series. Version 0.1 has only the first, and 0.2 lacks the last.
const (
	moreFollows = 1 << iota
	debtFollows
	metersFollow
	idsFollow
)

func (s *series) optionalParts() int64 {
	parts := flag(s.more != nil)*moreFollows | flag(s.sendsDeltas())*idsFollow
	if s.more != nil && s.more.debt != 0 {
		parts |= debtFollows
	}
	for range s.meters {
		parts |= metersFollow
	}
	return parts
}

// append encodes the series for a snapshot. It omits the ID and the groups, which are derived from the labels.
func (s *series) append(dst []byte, p *moment) []byte {
	dst = metric.AppendInts(dst, p.Newest-s.time, p.Clock-s.heardAt(p), int64(s.lag), int64(s.counted), s.time-s.valueTime)
	dst = metric.AppendInts(dst, int64(s.replica), int64(s.step), int64(s.kind&^fromLabels), int64(s.grew), int64(s.start))
	dst = metric.AppendInts(metric.AppendFloat(dst, s.value, 0), s.optionalParts())
	for _, m := range s.meters {
		dst = m.append(dst)
	}
	if s.more == nil {
		return dst
	}
	dst = metric.AppendInts(appendOptional(dst, s.more.histogram), s.more.deltasSince, int64(len(s.more.deltas)))
	for _, d := range s.more.deltas {
		dst = metric.AppendInts(dst, s.time-d.Time, d.Time-d.Start, d.ID)
	}
	dst = metric.AppendInts(dst, flag(s.isInDoubt()))
	if s.isInDoubt() {
		dst = s.more.doubt.append(dst)
	}
	if s.more.debt != 0 {
		dst = metric.AppendFloat(dst, s.more.debt, 0)
	}
	return dst
}

func (s *series) read(d *metric.Decoder, p *moment) {
	s.time = p.Newest - d.Int()
	s.heard = uint32(p.Clock - d.Int())
	s.lag = int32(d.Int())
	s.counted = int32(d.Int())
	s.valueTime = s.time - d.Int()
	s.replica = uint32(d.Int())
	s.step = int32(d.Int())
	s.kind = s.kind&fromLabels | kind(d.Int())
	s.grew = uint8(d.Int())
	s.start = uint16(d.Int())
	s.value = d.Float(0)
	parts := d.Int()
	if parts&metersFollow != 0 {
		for _, m := range s.meters {
			m.read(d)
		}
	}
	if parts&moreFollows != 0 {
		s.more = &seriesMore{histogram: readOptional(d), deltasSince: d.Int()}
		for range d.Count() {
			end := s.time - d.Int()
			key := metric.DeltaKey{Time: end, Start: end - d.Int()}
			if parts&idsFollow != 0 {
				key.ID = d.Int()
			}
			s.more.deltas = append(s.more.deltas, key)
		}
		if d.Int() != 0 {
			s.more.doubt = readDoubt(d)
		}
		if parts&debtFollows != 0 {
			s.more.debt = d.Float(0)
		}
	}
	if s.kind&isHistogram != 0 && (s.more == nil || s.more.histogram == nil) {
		d.Fail()
	}
}
