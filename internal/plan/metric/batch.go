// Package metric defines metric samples and how they are encoded in topics. Receivers write this format, and rollups
// read it.
//
// # The samples topic
//
// A sample is just a timestamp and a number, but its series' labels take a hundred bytes or more, and handling a
// record costs more than aggregating a sample. So each record is a batch, holding all of one request's samples for
// one partition, and each sample identifies its series by a hash of the labels. The hash also selects the partition,
// so one task sees all of a series' samples.
//
// Readers still need the labels themselves. Event time is divided into periods of length [LabelPeriod]. In each
// period, a receiver attaches the labels to a series' samples until one of those samples has been durably written.
// Every sample without labels is therefore preceded by one with labels, at most one period earlier. As a result, a
// reader can forget old series, and can start anywhere in the topic.
//
// We rejected the alternative of keeping all labels in a compacted topic. Readers would have to merge two topics in
// the right order, and something would have to decide when a series can be deleted.
//
// Two series with the same hash are treated as one. With ten million active series, the chance of any collision is 1
// in 370,000.
package metric

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan/varint"
)

// LabelPeriod is how often a receiver resends a series' labels, in milliseconds of event time.
const LabelPeriod = int64(10 * time.Minute / time.Millisecond)

// PeriodOf returns the number of the label period that contains time. Period boundaries are staggered by series, so
// that the labels aren't all resent at once.
func PeriodOf(series uint64, time int64) uint32 {
	return uint32((time + int64(series>>32)%LabelPeriod) / LabelPeriod)
}

// PartitionOf returns a series' partition. If the partition count is multiplied, each new partition takes its series
// from a single old partition.
func PartitionOf(series uint64, partitions int) int { return int(uint32(series) % uint32(partitions)) }

// MaxTime is the latest allowed sample time, the end of the year 9999.
const MaxTime = 253_402_300_799_999

// staleBits is the NaN that Prometheus uses to mark the end of a series.
const staleBits = 0x7ff0000000000002

// StaleMarker returns the value that marks the end of a series.
func StaleMarker() float64 { return math.Float64frombits(staleBits) }

// IsStale reports whether a value marks the end of a series.
func IsStale(value float64) bool { return math.Float64bits(value) == staleBits }

// Reading is a sample without its series. Times are in milliseconds since the Unix epoch.
type Reading struct {
	Time int64
	// Start is when the counter was last zero, or when the delta's interval began. It is 0 if unknown.
	Start int64
	// Value is unused if Histogram is set.
	Value     float64
	Histogram *Histogram
	// ID tells a series' deltas apart if they have the same Time and Start. A resent delta has the same ID again. It is 0
	// for other samples, and for the deltas that version 0.2 received.
	ID int64
	// Replica is a hash of the sender's replica label, or 0 if there is none.
	Replica uint32
	// Delta is set if the value is the increase since the previous sample, rather than a cumulative total.
	Delta bool
	// IsFirstAttempt is set if the receiver knows that the delta hasn't been sent before.
	IsFirstAttempt bool
	// Passed is set if the receiver has also forwarded the raw sample to the downstream metrics servers.
	Passed bool
	Origin Origin
}

// DeltaKey identifies a delta within its series.
type DeltaKey struct{ Time, Start, ID int64 }

// DeltaKey returns the key of a delta.
func (r *Reading) DeltaKey() DeltaKey { return DeltaKey{r.Time, r.Start, r.ID} }

// Compare orders keys by time. A key without an ID equals all keys with the same times, so that a request still counts once
// if version 0.2 has received one of its attempts.
func (k DeltaKey) Compare(other DeltaKey) int {
	if k.ID == 0 || other.ID == 0 {
		k.ID = other.ID
	}
	return cmp.Or(cmp.Compare(k.Time, other.Time), cmp.Compare(k.Start, other.Start), cmp.Compare(k.ID, other.ID))
}

// Origin is a receiver's guess about how to treat the first sample it sees from a counter that started some time ago.
type Origin uint8

const (
	// Appeared means that the series has only just recorded its first events, so its whole first value counts as an
	// increase.
	Appeared Origin = iota + 1
	// MayHaveCounted means that the first value may already have been counted, for example under different labels.
	MayHaveCounted
)

// Flags for an encoded reading. They are ordered so that a plain sample's flags fit in one byte.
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
	hasID
	isFirstAttempt
)

func flagIf(set bool, flag int64) int64 { return varint.Bool(set) * flag }

// Append appends r to dst, delta-encoded against an earlier reading. labels may be empty.
func (r *Reading) Append(dst []byte, labels Labels, earlier *Reading) []byte {
	flags := flagIf(r.Time != earlier.Time, hasTime) | flagIf(r.Start != 0, hasStart) | flagIf(r.Histogram != nil, hasHistogram) |
		flagIf(r.Replica != earlier.Replica, hasReplica) | flagIf(r.Delta, isDelta) | flagIf(labels != "", hasLabels) |
		flagIf(r.Passed, hasPassed) | flagIf(r.Origin == Appeared, hasAppeared) | flagIf(r.Origin == MayHaveCounted, mayHaveCounted) |
		flagIf(r.ID != 0, hasID) | flagIf(r.IsFirstAttempt, isFirstAttempt)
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
	if flags&hasID != 0 {
		dst = binary.AppendVarint(dst, r.ID)
	}
	if r.Histogram != nil {
		return AppendHistogram(dst, r.Histogram)
	}
	return AppendFloat(dst, r.Value, earlier.Value)
}

// Reading decodes a reading written by [Reading.Append].
func (d *Decoder) Reading(earlier *Reading) (r Reading, labels Labels) {
	flags := d.Int()
	r = Reading{Time: earlier.Time, Replica: earlier.Replica, Delta: flags&isDelta != 0, IsFirstAttempt: flags&isFirstAttempt != 0, Passed: flags&hasPassed != 0}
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
	if flags&hasID != 0 {
		r.ID = d.Int()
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
	// Series is the hash of the labels. Labels is empty if an earlier point already carried them.
	Series uint64
	Labels Labels
	Reading
}

// Size returns an upper bound on the point's encoded size in bytes.
func (p *Point) Size() int {
	size := 48 + len(p.Labels) + int(flagIf(p.Delta, binary.MaxVarintLen64))
	if h := p.Histogram; h != nil {
		size += 64 + 14*(len(h.Positive)+len(h.Negative)) + 9*len(h.Bounds)
	}
	return size
}

// Sealed hides a batch's contents from the public API. It is embedded in rollup.Batch, the value type of a samples
// topic, and can be opened only with [ContentsOf]. The record's timestamp is the time at which the batch was received.
type Sealed struct{ contents Contents }

func (s *Sealed) open() *Contents { return &s.contents }

// ContentsOf returns the contents of a *rollup.Batch, which the caller can change.
func ContentsOf(b interface{ open() *Contents }) *Contents { return b.open() }

// Contents holds a batch's samples, and metadata about the request that they came from.
type Contents struct {
	// Partitions is the number of partitions over which the receiver spreads the series.
	Partitions int
	// Newest is the latest sample time in the whole request, across all partitions. A batch may have no points and exist
	// only to carry this time.
	Newest int64
	// Idle marks a heartbeat batch, which reports that the receiver had no requests up to the record's timestamp.
	Idle bool
	// Failing is set if the receiver has just started or its previous write failed. In either case, senders may have a
	// backlog.
	Failing bool
	// Refused is the number of samples that the receiver has refused, and Refusal the reason for one of them.
	Refused int
	Refusal string
	Points  []Point
}

// Defaults for rollup.Config, defined here because receivers need them too.
const (
	DefaultGrace    = 15 * time.Second
	DefaultSilence  = 2 * time.Minute
	DefaultMaxDelay = 55 * time.Minute
)

// batchFormat is the format version that starts every encoded batch.
const batchFormat = 2

// firstBatchFormat lacks Idle and the list of IDs. Samples that release 5b39a483 has received may still be in the topic.
const firstBatchFormat = 1

// The minimum and typical encoded sizes of a point without labels. A typical point has its own timestamp and a
// fractional value.
const smallestPoint, usualPoint = 10, 20

// maxRefused caps Contents.Refused, because readers loop once per refused sample.
const maxRefused = 1 << 24

// AppendBatch appends the encoded contents of a batch.
func AppendBatch(dst []byte, b *Contents) []byte {
	size := 32
	var ids []int64 // one for each delta, in a list that version 0.2 skips, so that it can read the batch during an upgrade
	for i := range b.Points {
		size += usualPoint + len(b.Points[i].Labels)
		if b.Points[i].Delta {
			ids = append(ids, b.Points[i].ID)
		}
	}
	dst = AppendInts(slices.Grow(dst, size), batchFormat, int64(b.Partitions), b.Newest, flagIf(b.Idle, 1), flagIf(b.Failing, 1))
	dst = AppendText(AppendInts(dst, int64(min(b.Refused, maxRefused))), b.Refusal)
	dst = AppendInts(varint.AppendList(dst, ids), int64(len(b.Points)))
	earlier := Reading{Time: b.Newest}
	for i := range b.Points {
		p := b.Points[i]
		p.ID = 0
		dst = p.Append(binary.LittleEndian.AppendUint64(dst, p.Series), p.Labels, &earlier)
		earlier.Time = p.Time
		earlier.Replica = p.Replica
	}
	return dst
}

// DecodeBatch decodes a batch written by [AppendBatch].
func DecodeBatch(data []byte) (Contents, error) {
	d := NewDecoder(data)
	format := d.Int()
	if format != batchFormat && format != firstBatchFormat {
		return Contents{}, fmt.Errorf("%w: only a receiver of package stream/metrics may write to this topic", ErrEncoding)
	}
	b := Contents{Partitions: int(d.Int()), Newest: d.Int()}
	if format == batchFormat {
		b.Idle = d.Int() != 0
	}
	b.Failing = d.Int() != 0
	b.Refused = int(d.Int())
	b.Refusal = string(d.Text())
	var ids []int64
	if format == batchFormat {
		ids = d.List()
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
		if p.Delta && len(ids) > 0 {
			p.ID = ids[0]
			ids = ids[1:]
		}
		earlier.Time = p.Time
		earlier.Replica = p.Replica
		if p.Histogram != nil && Check(p.Histogram) != nil {
			d.Fail()
		}
	}
	return b, d.End()
}
