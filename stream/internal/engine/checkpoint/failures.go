package checkpoint

import (
	"cmp"
	"math"
	"slices"
)

// Failures counts the records that operators have skipped or sent to dead letters, in spans of time. A deploy compares the
// app's counts with its rebuild's, to find out whether the rebuild has dropped records that the app once processed.
//
// A single total wouldn't do. If 1,000 malformed records have failed in a year and the topic keeps a week, that total
// would hide 980 new failures. So recent failures have narrow spans, and spans are merged as they age.
type Failures []FailureSpan

// FailureSpan counts the failures of one operator between two times, inclusive.
type FailureSpan struct {
	_ struct{} `cbor:",toarray"`
	// Operator is the checksum of an operator's name, or one of the two constants.
	Operator NameSum `json:"operator,omitempty"`
	// First and Last are event times. An undecodable record has none, so its Kafka timestamp counts.
	First int64 `json:"first" unit:"time"`
	Last  int64 `json:"last" unit:"time"`
	Count int64 `json:"count" unit:"number"`
	// Generation is the app's generation at the latest of these failures.
	Generation int64 `json:"generation,omitempty" unit:"number"`
}

// The special values of [FailureSpan.Operator].
const (
	// AtSource counts the records that couldn't be decoded.
	AtSource NameSum = 0
	// severalOperators is used if too many operators have failed to count them separately.
	severalOperators NameSum = 1
)

// mostSpans limits the size of [Failures] in a checkpoint. If a checkpoint is too large, it keeps only fewestSpans.
const mostSpans, fewestSpans = 8, 2

// With returns a copy that includes further failures. It is sorted by operator and time.
func (f Failures) With(added ...FailureSpan) Failures {
	all := slices.Clone(f)
	for _, span := range added {
		all = append(all, span)
		slices.SortFunc(all, func(a, b FailureSpan) int {
			return cmp.Or(cmp.Compare(a.Operator, b.Operator), cmp.Compare(a.First, b.First))
		})
		all = all.mergedTo(mostSpans)
	}
	return all
}

// mergedTo returns the same failures in at most limit spans.
func (f Failures) mergedTo(limit int) Failures {
	for len(f) > limit {
		i := f.cheapestMerge()
		f = slices.Concat(f[:i], Failures{f[i].plus(f[i+1])}, f[i+2:])
	}
	return f
}

// cheapestMerge returns the first of the two neighbors that are narrowest for their age. If all spans have different
// operators, it picks the last two, because they can't include AtSource.
func (f Failures) cheapestMerge() int {
	newest := slices.MaxFunc(f, byLast).Last
	cheapest := len(f) - 2
	leastCost := math.Inf(1)
	for i := range len(f) - 1 {
		both := f[i].plus(f[i+1])
		cost := float64(both.Last-both.First) / float64(newest-both.Last+1)
		if f[i].Operator == f[i+1].Operator && cost < leastCost {
			cheapest = i
			leastCost = cost
		}
	}
	return cheapest
}

func byLast(a, b FailureSpan) int { return cmp.Compare(a.Last, b.Last) }

func (s FailureSpan) plus(other FailureSpan) FailureSpan {
	if s.Operator != other.Operator {
		s.Operator = severalOperators
	}
	s.First = min(s.First, other.First)
	s.Last = max(s.Last, other.Last)
	s.Count += other.Count
	s.Generation = max(s.Generation, other.Generation)
	return s
}

// Total returns the number of failures.
func (f Failures) Total() (total int64) {
	for _, span := range f {
		total += span.Count
	}
	return total
}

// Beyond returns the failures that the known ones can't account for. It compares only their times.
//
// It pairs failures off in the order in which their spans end, which finds the largest possible number of pairs. If several
// spans could hold the surplus, it ends up in the latest one.
func (f Failures) Beyond(known Failures) (unknown Failures) {
	unpaired := slices.SortedFunc(slices.Values(known), byLast)
	for _, span := range slices.SortedFunc(slices.Values(f), byLast) {
		for i, other := range unpaired {
			if other.First <= span.Last && span.First <= other.Last {
				pairs := min(span.Count, other.Count)
				span.Count -= pairs
				unpaired[i].Count -= pairs
			}
		}
		if span.Count > 0 {
			unknown = append(unknown, span)
		}
	}
	return unknown
}
