package metric

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
)

// A [Histogram]'s schema selects its bucket layout, as in Prometheus. Schemas from MinSchema to MaxSchema have
// exponential buckets of increasing resolution. CustomSchema has explicit bounds.
const (
	MinSchema    = -4
	MaxSchema    = 8
	CustomSchema = -53
)

// MaxBuckets is the maximum number of buckets in a histogram. [Add] lowers the resolution of a sum that would exceed
// it.
const MaxBuckets = 4096

// Histogram is a histogram sample with exponential or custom buckets. See rollup.Histogram for the meaning of its
// fields. Its methods never modify it, and their results may share its memory.
type Histogram struct {
	Schema        int32
	Bounds        []float64
	Count         float64
	Sum           float64
	ZeroThreshold float64
	ZeroCount     float64
	Positive      []Bucket
	Negative      []Bucket
	Gauge         bool
}

// Bucket is a bucket of a [Histogram]. It is the same type as rollup.Bucket.
type Bucket = struct {
	Index int32   `json:"index"`
	Count float64 `json:"count"`
}

// Check returns an error if a histogram is not valid as the input of a rollup.
func Check(h *Histogram) error {
	isCount := func(f float64) bool { return f >= 0 && f < 1<<64 }
	lowest, highest := int32(0), int32(len(h.Bounds))
	switch {
	case h.Gauge:
		return errors.New("it is a gauge histogram, which rollups cannot aggregate: drop it in the sender")
	case h.Schema != CustomSchema && (h.Schema < MinSchema || h.Schema > MaxSchema):
		return fmt.Errorf("the histogram has unsupported schema %d: use one from %d to %d", h.Schema, MinSchema, MaxSchema)
	case len(h.Positive)+len(h.Negative) > MaxBuckets || len(h.Bounds) >= MaxBuckets:
		return fmt.Errorf("the histogram has more than %d buckets: lower its resolution", MaxBuckets)
	case !isCount(h.Count) || !isCount(h.ZeroCount) || !isCount(h.ZeroThreshold):
		return errors.New("the histogram's count or zero bucket is negative or not finite")
	case h.Schema != CustomSchema:
		highest = int32(math.Ldexp(1100, int(h.Schema))) // 2^1100 exceeds any float64, so no valid bucket is higher
		lowest = -highest
	case len(h.Negative) > 0 || h.ZeroCount > 0:
		return errors.New("the histogram has custom bounds, but also a zero bucket or negative buckets")
	}
	for i, bound := range h.Bounds {
		outOfOrder := i > 0 && bound <= h.Bounds[i-1]
		if h.Schema != CustomSchema || !IsFinite(bound) || outOfOrder {
			return errors.New("a histogram's custom bounds must be finite and ascending, and require schema -53")
		}
	}
	inBuckets := h.ZeroCount
	for _, buckets := range [][]Bucket{h.Positive, h.Negative} {
		for i, b := range buckets {
			inBuckets += b.Count
			outOfOrder := i > 0 && b.Index <= buckets[i-1].Index
			if !isCount(b.Count) || b.Index < lowest || b.Index > highest || outOfOrder {
				return fmt.Errorf("bucket %d of the histogram is out of range or out of order, or has the invalid count %v", b.Index, b.Count)
			}
		}
	}
	if inBuckets > h.Count*(1+1e-9) { // fewer is fine: NaN observations aren't in any bucket
		return fmt.Errorf("the histogram's count is %v, but there are %v observations in its buckets: fix the sender", h.Count, inBuckets)
	}
	return nil
}

// IsFinite reports whether a number is neither infinite nor NaN.
func IsFinite(f float64) bool { return math.Abs(f) <= math.MaxFloat64 }

// upper returns the upper bound of a positive bucket.
func (h *Histogram) upper(index int32) float64 {
	switch {
	case h.Schema != CustomSchema:
		return math.Exp2(math.Ldexp(float64(index), -int(h.Schema)))
	case int(index) < len(h.Bounds):
		return h.Bounds[index]
	}
	return math.Inf(1)
}

// regroup maps each bucket to a new index, merging buckets that end up with the same one. The mapping must preserve
// order.
func regroup(buckets []Bucket, to func(int32) int32) []Bucket {
	var out []Bucket
	for _, b := range buckets {
		b.Index = to(b.Index)
		if len(out) > 0 && out[len(out)-1].Index == b.Index {
			out[len(out)-1].Count += b.Count
		} else {
			out = append(out, b)
		}
	}
	return out
}

// Reduced returns an exponential histogram with at most the given schema. Each step down merges pairs of buckets.
func Reduced(h Histogram, schema int32) Histogram {
	if steps := h.Schema - schema; steps > 0 {
		to := func(index int32) int32 { return (index-1)>>steps + 1 }
		h.Schema = schema
		h.Positive = regroup(h.Positive, to)
		h.Negative = regroup(h.Negative, to)
	}
	return h
}

// withBounds converts h to the given custom bounds, which must be a subset of its own. An exponential histogram
// collapses into a single bucket.
func (h Histogram) withBounds(bounds []float64) Histogram {
	out := Histogram{Schema: CustomSchema, Bounds: bounds, Count: h.Count, Sum: h.Sum, Positive: []Bucket{{0, h.Count}}}
	if h.Schema == CustomSchema {
		out.Positive = regroup(h.Positive, func(index int32) int32 {
			i, _ := slices.BinarySearch(bounds, h.upper(index))
			return int32(i)
		})
	}
	return out
}

// withZeroBucket returns h with its zero bucket widened to threshold. If threshold falls inside a non-empty bucket,
// the zero bucket absorbs that whole bucket.
func (h Histogram) withZeroBucket(threshold float64) Histogram {
	for _, side := range []*[]Bucket{&h.Positive, &h.Negative} {
		for len(*side) > 0 && h.upper((*side)[0].Index-1) < threshold {
			h.ZeroThreshold = max(h.ZeroThreshold, h.upper((*side)[0].Index))
			h.ZeroCount += (*side)[0].Count
			*side = (*side)[1:]
		}
	}
	h.ZeroThreshold = max(h.ZeroThreshold, threshold)
	return h
}

// aligned returns two histograms in the finest layout that both can be converted to without guessing.
func aligned(a, b Histogram) (Histogram, Histogram) {
	if a.Schema == CustomSchema || b.Schema == CustomSchema {
		if a.Schema == b.Schema && slices.Equal(a.Bounds, b.Bounds) {
			return a, b
		}
		shared := slices.DeleteFunc(slices.Clone(a.Bounds), func(bound float64) bool {
			_, found := slices.BinarySearch(b.Bounds, bound)
			return !found
		})
		return a.withBounds(shared), b.withBounds(shared)
	}
	a, b = Reduced(a, b.Schema), Reduced(b, a.Schema)
	for a.ZeroThreshold != b.ZeroThreshold {
		if a.ZeroThreshold < b.ZeroThreshold {
			a = a.withZeroBucket(b.ZeroThreshold)
		} else {
			b = b.withZeroBucket(a.ZeroThreshold)
		}
	}
	return a, b
}

// combine returns a + factor * b.
func combine(a, b Histogram, factor float64) Histogram {
	a, b = aligned(a, b)
	buckets := func(x, y []Bucket) []Bucket {
		var out []Bucket
		if len(x)+len(y) > 0 {
			out = make([]Bucket, 0, max(len(x), len(y)))
		}
		for len(x)+len(y) > 0 {
			var next Bucket
			switch {
			case len(y) == 0 || (len(x) > 0 && x[0].Index < y[0].Index):
				next, x = x[0], x[1:]
			case len(x) == 0 || y[0].Index < x[0].Index:
				next = Bucket{y[0].Index, factor * y[0].Count}
				y = y[1:]
			default:
				next = Bucket{x[0].Index, x[0].Count + factor*y[0].Count}
				x = x[1:]
				y = y[1:]
			}
			if next.Count != 0 {
				out = append(out, next)
			}
		}
		return out
	}
	a.Count += factor * b.Count
	a.Sum += factor * b.Sum
	a.ZeroCount += factor * b.ZeroCount
	a.Positive = buckets(a.Positive, b.Positive)
	a.Negative = buckets(a.Negative, b.Negative)
	return a
}

// Add returns the sum of two histograms, bucket by bucket. Either can be nil. If their layouts differ, the sum has the lower
// resolution, the wider zero bucket, or the custom bounds that both have. An empty histogram does not affect the layout.
func Add(a, b *Histogram) *Histogram {
	switch {
	case a == nil || b == nil:
		return cmp.Or(a, b)
	case a.Count == 0 && b.Count != 0:
		return Add(b, a)
	case b.Count == 0 && b.Sum == 0:
		return a
	case b.Count == 0: // keep b's sum, which a sender may update before the counts
		sum := *a
		sum.Sum += b.Sum
		return &sum
	}
	sum := combine(*a, *b, 1)
	for len(sum.Positive)+len(sum.Negative) > MaxBuckets && sum.Schema > MinSchema {
		sum = Reduced(sum, sum.Schema-1)
	}
	return &sum
}

// Gauge returns h as a gauge histogram, with its counts and sum multiplied by factor.
func Gauge(h *Histogram, factor float64) *Histogram {
	return new(combine(Histogram{Schema: h.Schema, Bounds: h.Bounds, ZeroThreshold: h.ZeroThreshold, Gauge: true}, *h, factor))
}

// SameBounds reports whether two histograms are both exponential, or have the same custom bounds.
func SameBounds(a, b *Histogram) bool {
	return (a.Schema == CustomSchema) == (b.Schema == CustomSchema) && slices.Equal(a.Bounds, b.Bounds)
}

// Increase returns the observations made between two samples of a cumulative histogram. If the histogram was reset in
// between, Increase returns the whole later sample. It detects a reset if any count decreased, or if the layout
// changed in a way that is possible only for an empty histogram.
func Increase(earlier, later *Histogram) *Histogram {
	if later.Schema > earlier.Schema || later.ZeroThreshold < earlier.ZeroThreshold || !SameBounds(earlier, later) {
		return later
	}
	d := combine(*later, *earlier, -1)
	fell := func(b Bucket) bool { return b.Count < 0 }
	if d.Count < 0 || d.ZeroCount < 0 || slices.ContainsFunc(d.Positive, fell) || slices.ContainsFunc(d.Negative, fell) {
		return later
	}
	return &d
}

// Quantile implements rollup.Histogram.Quantile.
func (h *Histogram) Quantile(q float64) float64 {
	type span struct{ from, to, count float64 }
	var spans []span
	for _, b := range slices.Backward(h.Negative) {
		spans = append(spans, span{-h.upper(b.Index), -h.upper(b.Index - 1), b.Count})
	}
	if zero := (span{-h.ZeroThreshold, h.ZeroThreshold, h.ZeroCount}); zero.count > 0 {
		if len(h.Negative) == 0 && len(h.Positive) > 0 {
			zero.from = 0
		} else if len(h.Positive) == 0 && len(h.Negative) > 0 {
			zero.to = 0
		}
		spans = append(spans, zero)
	}
	for _, b := range h.Positive {
		s := span{min(0, h.upper(b.Index)), h.upper(b.Index), b.Count}
		if h.Schema != CustomSchema || b.Index > 0 {
			s.from = h.upper(b.Index - 1)
		}
		spans = append(spans, s)
	}
	rank := q * h.Count
	for i, s := range spans {
		if rank > s.count && i < len(spans)-1 {
			rank -= s.count
			continue
		}
		share := min(1, rank/s.count)
		switch {
		case math.IsInf(s.to, 1):
			return s.from
		case h.Schema != CustomSchema && s.from*s.to > 0:
			return s.from * math.Pow(s.to/s.from, share)
		default:
			return s.from + (s.to-s.from)*share
		}
	}
	return math.NaN()
}

// AppendHistogram appends a histogram.
func AppendHistogram(dst []byte, h *Histogram) []byte {
	dst = AppendInts(dst, flagIf(h.Gauge, 1), int64(h.Schema), int64(len(h.Bounds)))
	for _, f := range slices.Concat(h.Bounds, []float64{h.Count, h.Sum, h.ZeroThreshold, h.ZeroCount}) {
		dst = AppendFloat(dst, f, 0)
	}
	for _, buckets := range [][]Bucket{h.Positive, h.Negative} {
		dst = AppendInts(dst, int64(len(buckets)))
		var last Bucket
		for _, b := range buckets {
			dst = AppendFloat(AppendInts(dst, int64(b.Index-last.Index)), b.Count, last.Count)
			last = b
		}
	}
	return dst
}

// Histogram decodes a histogram written by [AppendHistogram]. It does not call [Check].
func (d *Decoder) Histogram() *Histogram {
	h := &Histogram{Gauge: d.Int() != 0, Schema: int32(d.Int())}
	for range d.Count() {
		h.Bounds = append(h.Bounds, d.Float(0))
	}
	h.Count = d.Float(0)
	h.Sum = d.Float(0)
	h.ZeroThreshold = d.Float(0)
	h.ZeroCount = d.Float(0)
	for _, buckets := range []*[]Bucket{&h.Positive, &h.Negative} {
		var last Bucket
		count := d.Count()
		*buckets = slices.Grow(*buckets, count)
		for range count {
			last = Bucket{last.Index + int32(d.Int()), d.Float(last.Count)}
			*buckets = append(*buckets, last)
		}
	}
	return h
}
