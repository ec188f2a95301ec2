package metrics

import (
	"math"
	"slices"

	writev2 "github.com/prometheus/client_golang/exp/api/remote/genproto/v2"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/leatlog/leat/internal/metric"
	"github.com/leatlog/leat/topology/rollup"
)

// encodeV1 returns a WriteRequest. The marshaler of easyproto would first build a tree of all fields, which takes longer than
// receiving the samples.
func encodeV1(samples []outgoing) []byte {
	size := 0
	for i := range samples {
		size += len(samples[i].Labels)*5/4 + 32
	}
	request := make([]byte, 0, size)
	var series, inner []byte
	for i := range samples {
		s := &samples[i].Sample
		series = series[:0]
		for name, value := range s.Labels.All() {
			inner = appendField(appendField(inner[:0], v1Name, name), v1Text, value)
			series = appendField(series, v1Label, inner)
		}
		if s.Histogram != nil && !s.Stale {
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

// appendField appends a string or a message whose number is below 16.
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
	} else if addUpTo(slices.Concat(out.PositiveCounts, out.NegativeCounts, []float64{h.ZeroCount}), h.Count) {
		// Servers store whole numbers in much less space. But they reject them unless they add up, and one observation of NaN, which
		// is in no bucket, would stay in a running total for ever.
		out.Count = &writev2.Histogram_CountInt{CountInt: uint64(h.Count)}
		out.ZeroCount = &writev2.Histogram_ZeroCountInt{ZeroCountInt: uint64(h.ZeroCount)}
		out.PositiveDeltas = deltasOf(out.PositiveCounts)
		out.NegativeDeltas = deltasOf(out.NegativeCounts)
		out.PositiveCounts = nil
		out.NegativeCounts = nil
		return out
	}
	// Prometheus 2 rejects a histogram whose buckets add up to more than its count, even by a rounding error. This is its order of adding.
	out.Count = &writev2.Histogram_CountFloat{CountFloat: max(h.Count, sumOf(out.NegativeCounts)+sumOf(out.PositiveCounts)+h.ZeroCount)}
	return out
}

func sumOf(counts []float64) (sum float64) {
	for _, count := range counts {
		sum += count
	}
	return sum
}

// addUpTo reports whether counts are whole numbers with a given sum.
func addUpTo(counts []float64, sum float64) bool {
	for _, count := range counts {
		sum -= count
		if count != math.Trunc(count) || count >= 1<<53 {
			return false
		}
	}
	return sum == 0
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
