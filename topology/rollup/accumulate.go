package rollup

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/metric"
)

// accumulate is like [metric.Add], but reuses sum's memory if sum already has all of h's buckets. A collector adds each
// histogram sample to a cell and to several meters, and allocating would be most of that work.
//
// If sum has observations, nothing else may refer to it. The same then holds for the result.
func accumulate(sum, h *metric.Histogram) *metric.Histogram {
	if h.Count == 0 {
		return metric.Add(sum, h)
	}
	if sum == nil || sum.Count == 0 {
		own := *metric.Add(sum, h)
		own.Positive = slices.Clone(own.Positive)
		own.Negative = slices.Clone(own.Negative)
		return &own
	}
	sameLayout := sum.Schema == h.Schema && sum.ZeroThreshold == h.ZeroThreshold && metric.SameBounds(sum, h)
	if !sameLayout || !hasBuckets(sum.Positive, h.Positive) || !hasBuckets(sum.Negative, h.Negative) {
		return metric.Add(sum, h)
	}
	sum.Count += h.Count
	sum.Sum += h.Sum
	sum.ZeroCount += h.ZeroCount
	addBuckets(sum.Positive, h.Positive)
	addBuckets(sum.Negative, h.Negative)
	return sum
}

// hasBuckets reports whether sum has every index in added. Both are sorted by index.
func hasBuckets(sum, added []metric.Bucket) bool {
	for _, b := range sum {
		if len(added) > 0 && added[0].Index == b.Index {
			added = added[1:]
		}
	}
	return len(added) == 0
}

func addBuckets(sum, added []metric.Bucket) {
	for i := range sum {
		if len(added) > 0 && added[0].Index == sum[i].Index {
			sum[i].Count += added[0].Count
			added = added[1:]
		}
	}
}
