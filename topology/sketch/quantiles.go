package sketch

import (
	"fmt"
	"math"

	"github.com/DataDog/sketches-go/ddsketch"
	"github.com/DataDog/sketches-go/ddsketch/mapping"
	"github.com/DataDog/sketches-go/ddsketch/store"
)

// buckets maps numbers to buckets with 1% accuracy. Changing the accuracy would make stored sketches unreadable.
var buckets, _ = mapping.NewLogarithmicMapping(0.01) // fails only for an invalid accuracy

// Quantiles estimates quantiles, such as the median or the p99, with a relative error of at most 1%. It is a DDSketch
// (Masson, Rim and Lee, 2019), and uses 115 counters for each power of ten that the numbers span.
type Quantiles struct{ sketch *ddsketch.DDSketch }

func newDDSketch() *ddsketch.DDSketch {
	return ddsketch.NewDDSketchFromStoreProvider(buckets, store.DefaultProvider)
}

// Add adds a number. For NaN and numbers at or near infinity it adds nothing and returns an error, which
// topology.AggregateRecord can pass to the error policy.
func (q *Quantiles) Add(value float64) error {
	if q.sketch == nil {
		q.sketch = newDDSketch()
	}
	if err := q.sketch.Add(value); err != nil {
		return fmt.Errorf("sketch: add %v: %w", value, err)
	}
	return nil
}

// Count returns exactly how many numbers were added.
func (q Quantiles) Count() int64 {
	if q.sketch == nil {
		return 0
	}
	return int64(q.sketch.GetCount())
}

// Quantile estimates the p-quantile: the smallest added number that is greater than or equal to a fraction p of all
// the numbers. This matches percentile_disc in PostgreSQL. For example, the p99 of 10, 20 and 900 is 900. Quantile
// returns 0 if the sketch is empty, and panics unless p is between 0 and 1.
func (q Quantiles) Quantile(p float64) float64 {
	if !(p >= 0 && p <= 1) {
		panic(fmt.Sprintf("sketch: invalid quantile %v: use a number from 0 to 1, such as 0.99", p))
	}
	if q.Count() == 0 {
		return 0
	}
	// The library's GetValueAtQuantile rounds the rank down, but percentile_disc rounds it up. So compute the rank here.
	index := max(0, math.Ceil(p*q.sketch.GetCount())-1)
	negative := q.sketch.GetNegativeValueStore()
	negatives, zeros := negative.TotalCount(), q.sketch.GetZeroCount()
	switch {
	case index < negatives:
		return -buckets.Value(negative.KeyAtRank(negatives - 1 - index))
	case index < negatives+zeros:
		return 0
	}
	return buckets.Value(q.sketch.GetPositiveValueStore().KeyAtRank(index - negatives - zeros))
}

// Merged returns a new sketch that combines q and other.
func (q Quantiles) Merged(other Quantiles) Quantiles {
	merged := newDDSketch()
	for _, part := range []Quantiles{q, other} {
		if part.sketch != nil {
			_ = merged.MergeWith(part.sketch) // fails only for other buckets, which UnmarshalText rejects
		}
	}
	return Quantiles{merged}
}

// MarshalText encodes the sketch as base64, using the binary format of github.com/DataDog/sketches-go.
func (q Quantiles) MarshalText() ([]byte, error) {
	var encoded []byte
	if q.sketch != nil {
		q.sketch.Encode(&encoded, false)
	}
	return toText(encoded), nil
}

// UnmarshalText decodes the output of MarshalText, replacing the sketch's contents. Use it only on trusted input,
// because the text determines how much memory the sketch allocates.
func (q *Quantiles) UnmarshalText(text []byte) error {
	q.sketch = newDDSketch()
	return fromText("Quantiles", text, q.sketch.DecodeAndMergeWith)
}
