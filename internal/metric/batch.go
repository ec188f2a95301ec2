// Package metric has the samples of metrics and their format in topics. Receivers write that format, and rollups read it.
//
// # The topic of samples
//
// A sample is a time and a number, but the labels of its series have a hundred bytes or more, and a record costs more time than
// adding up a sample. So a record is a batch with all samples of one request that belong to one partition, and a sample names its
// series by a hash of the labels. The hash also chooses the partition, so one task sees all samples of a series.
//
// A reader still has to learn the labels. Time is divided into periods of [LabelPeriod], and a receiver includes the labels with
// the samples of a series until one of that period is durable. So the labels come before every sample that lacks them, and at most
// one period earlier in event time. A reader can therefore forget old series, and can start anywhere in the topic.
//
// The rejected alternative is a compacted topic with the labels of all series. A reader would have to merge two topics in the
// right order, and something would have to decide when a series can be deleted from it.
//
// Two series with the same hash are taken for one. Among ten million active series, the chance of any such pair is 1 in 370,000.
package metric

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"
)

// LabelPeriod is the event time in milliseconds after which a receiver repeats the labels of a series.
const LabelPeriod = int64(10 * time.Minute / time.Millisecond)

// PeriodOf returns the number of the period of a time. The periods of each series begin at another time, so that the labels of all
// series are not repeated at once.
func PeriodOf(series uint64, time int64) uint32 {
	return uint32((time + int64(series>>32)%LabelPeriod) / LabelPeriod)
}

// PartitionOf returns the partition of a series. With a multiple of the partitions, each has a part of the series of one former partition.
func PartitionOf(series uint64, partitions int) int { return int(uint32(series) % uint32(partitions)) }

// MaxTime is the greatest time of a sample, the end of the year 9999.
const MaxTime = 253_402_300_799_999

// staleBits is the NaN by which Prometheus marks the end of a series.
const staleBits = 0x7ff0000000000002

// StaleMarker returns the value that marks the end of a series.
func StaleMarker() float64 { return math.Float64frombits(staleBits) }

// IsStale reports whether a value marks the end of a series.
func IsStale(value float64) bool { return math.Float64bits(value) == staleBits }

// Reading is a sample without its series. Times are in milliseconds since the Unix epoch.
type Reading struct {
	Time int64
	// Start is the time at which a counter began at zero or a delta began, or 0 if that is not known.
	Start int64
	// Value is unused if Histogram is set.
	Value     float64
	Histogram *Histogram
	// Replica is a hash of the label that tells the replicas of a sender apart, or 0.
	Replica uint32
	// Delta is set if the value is the increase since the last sample, and not the state of a counter.
	Delta bool
	// Passed is set if the receiver has also passed the sample through to the servers.
	Passed bool
	Origin Origin
}

// Origin is the guess of a receiver about a series that is new to it, although its counter has started some time ago.
type Origin uint8

const (
	// Appeared says that the series has just had its first events, so its first value is growth.
	Appeared Origin = iota + 1
	// MayHaveCounted says that the first value may have counted before, for example under other labels.
	MayHaveCounted
)

// The flags of an encoded reading. Those of a plain sample fit into one byte.
const (
	hasTime = 1 << iota
	hasStart
	hasHistogram
	hasReplica
	isDelta
	hasLabels
	hasPassed
	hasAppeared
	mayHaveCounted
)

func flagIf(set bool, flag int64) int64 {
	if set {
		return flag
	}
	return 0
}

// Append appends a reading as its difference from an earlier one. labels can be empty.
func (r *Reading) Append(dst []byte, labels Labels, earlier *Reading) []byte {
	flags := flagIf(r.Time != earlier.Time, hasTime) | flagIf(r.Start != 0, hasStart) | flagIf(r.Histogram != nil, hasHistogram) |
		flagIf(r.Replica != earlier.Replica, hasReplica) | flagIf(r.Delta, isDelta) | flagIf(labels != "", hasLabels) |
		flagIf(r.Passed, hasPassed) | flagIf(r.Origin == Appeared, hasAppeared) | flagIf(r.Origin == MayHaveCounted, mayHaveCounted)
	dst = binary.AppendVarint(dst, flags)
	if flags&hasLabels != 0 {
		dst = AppendText(dst, labels)
	}
	if flags&hasTime != 0 {
		dst = binary.AppendVarint(dst, r.Time-earlier.Time)
	}
	if flags&hasStart != 0 {
		dst = binary.AppendVarint(dst, r.Time-r.Start)
	}
	if flags&hasReplica != 0 {
		dst = binary.AppendVarint(dst, int64(r.Replica))
	}
	if r.Histogram != nil {
		return AppendHistogram(dst, r.Histogram)
	}
	return AppendFloat(dst, r.Value, earlier.Value)
}

// Reading reads the result of [Reading.Append].
func (d *Decoder) Reading(earlier *Reading) (r Reading, labels Labels) {
	flags := d.Int()
	r = Reading{Time: earlier.Time, Replica: earlier.Replica, Delta: flags&isDelta != 0, Passed: flags&hasPassed != 0}
	if flags&hasAppeared != 0 {
		r.Origin = Appeared
	} else if flags&mayHaveCounted != 0 {
		r.Origin = MayHaveCounted
	}
	if flags&hasLabels != 0 {
		labels = Labels(d.Text())
	}
	if flags&hasTime != 0 {
		r.Time += d.Int()
	}
	if flags&hasStart != 0 {
		r.Start = r.Time - d.Int()
	}
	if flags&hasReplica != 0 {
		r.Replica = uint32(d.Int())
	}
	if flags&hasHistogram != 0 {
		r.Histogram = d.Histogram()
	} else {
		r.Value = d.Float(earlier.Value)
	}
	if r.Time <= 0 || r.Time > MaxTime || len(labels) > MaxLabelBytes {
		d.Fail()
	}
	return r, labels
}

// Point is a sample in a batch.
type Point struct {
	// Series is the hash of the labels. Labels is empty if an earlier point has had them.
	Series uint64
	Labels Labels
	Reading
}

// Size returns an upper limit for the number of bytes of the encoded point.
func (p *Point) Size() int {
	size := 48 + len(p.Labels)
	if h := p.Histogram; h != nil {
		size += 64 + 14*(len(h.Positive)+len(h.Negative)) + 9*len(h.Bounds)
	}
	return size
}

// Sealed is embedded in rollup.Batch, the value of a record in a topic of samples. It has no exported fields or methods, so only
// [ContentsOf] reaches its contents. The timestamp of the record is the time at which it was received.
type Sealed struct{ contents Contents }

func (s *Sealed) open() *Contents { return &s.contents }

// ContentsOf returns the contents of a *rollup.Batch, which the caller can change.
func ContentsOf(b interface{ open() *Contents }) *Contents { return b.open() }

// Contents are the samples of a batch, and what it says about their request.
type Contents struct {
	// Partitions is the number of partitions over which the receiver spreads the series.
	Partitions int
	// Newest is the greatest time of a sample in the request, in any partition. A batch without points only passes it on.
	Newest int64
	// Idle marks a batch that a receiver writes by itself, to report that no request has arrived up to its timestamp.
	Idle bool
	// Failing is set if the receiver has just started, or if its last write had failed. Senders may then have a backlog.
	Failing bool
	// Refused is the number of samples that the receiver has refused, and Refusal the reason for one of them.
	Refused int
	Refusal string
	Points  []Point
}

// The defaults of rollup.Config that receivers need too.
const (
	DefaultGrace    = 15 * time.Second
	DefaultSilence  = 2 * time.Minute
	DefaultMaxDelay = 55 * time.Minute
)

// batchFormat is the first number of an encoded batch.
const batchFormat = 2

// The sizes of an encoded point without labels: the least one, and one with a time of its own and a fraction.
const smallestPoint, usualPoint = 10, 20

// maxRefused limits Contents.Refused, which readers count one by one.
const maxRefused = 1 << 24

// AppendBatch appends the encoded contents of a batch.
func AppendBatch(dst []byte, b *Contents) []byte {
	size := 32
	for i := range b.Points {
		size += usualPoint + len(b.Points[i].Labels)
	}
	dst = AppendInts(slices.Grow(dst, size), batchFormat, int64(b.Partitions), b.Newest, flagIf(b.Idle, 1), flagIf(b.Failing, 1))
	dst = AppendInts(AppendText(AppendInts(dst, int64(min(b.Refused, maxRefused))), b.Refusal), 0, int64(len(b.Points)))
	earlier := Reading{Time: b.Newest}
	for i := range b.Points {
		p := &b.Points[i]
		dst = p.Append(binary.LittleEndian.AppendUint64(dst, p.Series), p.Labels, &earlier)
		earlier.Time = p.Time
		earlier.Replica = p.Replica
	}
	return dst
}

// DecodeBatch reads the result of [AppendBatch].
func DecodeBatch(data []byte) (Contents, error) {
	d := NewDecoder(data)
	if d.Int() != batchFormat {
		return Contents{}, fmt.Errorf("%w: only a receiver of package stream/metrics may write to this topic", ErrEncoding)
	}
	b := Contents{Partitions: int(d.Int()), Newest: d.Int(), Idle: d.Int() != 0, Failing: d.Int() != 0, Refused: int(d.Int()), Refusal: string(d.Text())}
	for range d.Count() { // the format has a list of numbers here, which receivers leave empty
		d.Int()
	}
	count := d.Count()
	if count > len(data)/smallestPoint || b.Partitions < 1 || b.Newest < 0 || b.Newest > MaxTime || b.Refused < 0 || b.Refused > maxRefused {
		return Contents{}, ErrEncoding
	}
	b.Points = make([]Point, count)
	earlier := Reading{Time: b.Newest}
	for i := range b.Points {
		p := &b.Points[i]
		p.Series = d.Uint64()
		p.Reading, p.Labels = d.Reading(&earlier)
		earlier.Time = p.Time
		earlier.Replica = p.Replica
		if p.Histogram != nil && Check(p.Histogram) != nil {
			d.Fail()
		}
	}
	return b, d.End()
}
