package metrics

import (
	"math"
	"slices"
	"sync"

	"github.com/klauspost/compress/s2"
	writev2 "github.com/prometheus/client_golang/exp/api/remote/genproto/v2"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/topology/rollup"
)

// sampleType says how a request encodes a sample.
type sampleType int

const (
	floatSample sampleType = iota // includes stale markers
	integerHistogram
	floatHistogram
)

func sampleTypeOf(s *rollup.Sample) sampleType {
	switch {
	case s.Histogram == nil || s.Stale:
		return floatSample
	case !s.Histogram.Gauge && hasExactCounts(s.Histogram):
		return integerHistogram
	}
	return floatHistogram
}

// encoder holds the buffers in which a request is put together. They are over ten times as large as the compressed result.
type encoder struct{ plain, compressed []byte }

var encoders = sync.Pool{New: func() any { return new(encoder) }}

// compressedV1 returns the body of a remote write 1.0 request. The body has its own memory, because an HTTP client may still
// read it after the response has arrived.
func compressedV1(samples []outgoing) []byte {
	e := encoders.Get().(*encoder)
	defer encoders.Put(e)
	e.plain = appendV1(e.plain[:0], samples)
	e.compressed = s2.EncodeSnappy(e.compressed[:cap(e.compressed)], e.plain) // package snappy would use a slower level
	return slices.Clone(e.compressed)
}

// appendV1 appends samples as a remote write 1.0 WriteRequest. It avoids easyproto's marshaler, which builds a tree
// of all fields first and would cost more than receiving the samples.
func appendV1(request []byte, samples []outgoing) []byte {
	var series, inner []byte
	for i := range samples {
		s := &samples[i].Sample
		series = series[:0]
		for name, value := range s.Labels.All() {
			inner = appendField(appendField(inner[:0], v1Name, name), v1Text, value)
			series = appendField(series, v1Label, inner)
		}
		if sampleTypeOf(s) != floatSample {
			encoded, _ := nativeHistogram(s).MarshalVT() // it cannot fail
			series = appendField(series, v1Histogram, encoded)
		} else {
			value := s.Value
			if s.Stale {
				value = metric.StaleMarker()
			}
			inner = protowire.AppendFixed64(protowire.AppendTag(inner[:0], v1Value, protowire.Fixed64Type), math.Float64bits(value))
			inner = protowire.AppendVarint(protowire.AppendTag(inner, v1Timestamp, protowire.VarintType), uint64(s.Time.UnixMilli()))
			series = appendField(series, v1Sample, inner)
		}
		request = appendField(request, v1Series, series)
	}
	return request
}

// appendField appends a length-delimited protobuf field. The field number must be less than 16.
func appendField[T string | []byte](dst []byte, number byte, value T) []byte {
	return metric.AppendText(append(dst, number<<3|byte(protowire.BytesType)), value)
}

func nativeHistogram(s *rollup.Sample) *writev2.Histogram {
	h := s.Histogram
	out := &writev2.Histogram{Timestamp: s.Time.UnixMilli(), Schema: h.Schema, CustomValues: h.Bounds, Sum: h.Sum, ZeroThreshold: h.ZeroThreshold,
		ZeroCount: &writev2.Histogram_ZeroCountFloat{ZeroCountFloat: h.ZeroCount}}
	out.PositiveSpans, out.PositiveCounts = spansOf(h.Positive)
	out.NegativeSpans, out.NegativeCounts = spansOf(h.Negative)
	if h.Gauge {
		out.ResetHint = writev2.Histogram_RESET_HINT_GAUGE
	}
	if sampleTypeOf(s) == integerHistogram {
		out.Count = &writev2.Histogram_CountInt{CountInt: uint64(h.Count)}
		out.ZeroCount = &writev2.Histogram_ZeroCountInt{ZeroCountInt: uint64(h.ZeroCount)}
		out.PositiveDeltas = deltasOf(out.PositiveCounts)
		out.NegativeDeltas = deltasOf(out.NegativeCounts)
		out.PositiveCounts = nil
		out.NegativeCounts = nil
		return out
	}
	// Prometheus 2 rejects a histogram whose buckets add up to more than its count, even by a rounding error. So add the
	// buckets in the same order as Prometheus.
	out.Count = &writev2.Histogram_CountFloat{CountFloat: max(h.Count, sumOf(out.NegativeCounts)+sumOf(out.PositiveCounts)+h.ZeroCount)}
	return out
}

func sumOf(counts []float64) (sum float64) {
	for _, count := range counts {
		sum += count
	}
	return sum
}

// hasExactCounts reports whether a histogram's buckets hold whole numbers that add up to its count.
//
// Servers store whole numbers in much less space, but reject them unless they add up. An observation of NaN is in no
// bucket, so after one of those, a running total will never add up again.
func hasExactCounts(h *rollup.Histogram) bool {
	isWhole := func(count float64) bool { return count == math.Trunc(count) && count < 1<<53 }
	rest := h.Count - h.ZeroCount
	for _, buckets := range [][]rollup.Bucket{h.Positive, h.Negative} {
		for _, b := range buckets {
			if !isWhole(b.Count) {
				return false
			}
			rest -= b.Count
		}
	}
	return isWhole(h.ZeroCount) && rest == 0
}

func deltasOf(counts []float64) (deltas []int64) {
	last := 0.0
	for _, count := range counts {
		deltas = append(deltas, int64(count)-int64(last))
		last = count
	}
	return deltas
}

// spansOf returns the runs of adjacent buckets, and their counts.
func spansOf(buckets []rollup.Bucket) (spans []*writev2.BucketSpan, counts []float64) {
	next := int32(0)
	for i, b := range buckets {
		if i == 0 || b.Index != next {
			spans = append(spans, &writev2.BucketSpan{Offset: b.Index - next})
		}
		spans[len(spans)-1].Length++
		counts = append(counts, b.Count)
		next = b.Index + 1
	}
	return spans, counts
}
