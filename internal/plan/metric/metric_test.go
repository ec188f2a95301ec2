package metric

import (
	"fmt"
	"math"
	"reflect"
	"testing"

	"pgregory.net/rapid"
)

// observe returns the histogram of some values, from the definition of its buckets.
func observe(schema int32, threshold float64, values ...float64) *Histogram {
	h := &Histogram{Schema: schema, ZeroThreshold: threshold}
	counts := map[bool]map[int32]float64{true: {}, false: {}}
	for _, v := range values {
		h.Count++
		h.Sum += v
		if math.Abs(v) <= threshold {
			h.ZeroCount++
		} else {
			counts[v > 0][int32(math.Ceil(math.Log2(math.Abs(v))*math.Pow(2, float64(schema))))]++
		}
	}
	for index := int32(-200); index < 200; index++ {
		if n := counts[true][index]; n > 0 {
			h.Positive = append(h.Positive, Bucket{index, n})
		}
		if n := counts[false][index]; n > 0 {
			h.Negative = append(h.Negative, Bucket{index, n})
		}
	}
	return h
}

func TestSumIsTheHistogramOfAllValues(t *testing.T) {
	value := rapid.Map(rapid.IntRange(-500, 500), func(n int) float64 { return float64(6*n+3) / 64 }) // never the bound of a bucket
	values := rapid.SliceOfN(value, 1, 20)
	schema := rapid.Int32Range(MinSchema, 5)
	threshold := rapid.SampledFrom([]float64{0, 0.1, 1, 3.3})
	rapid.Check(t, func(t *rapid.T) {
		x, y := values.Draw(t, "x"), values.Draw(t, "y")
		a := observe(schema.Draw(t, "schema"), threshold.Draw(t, "threshold"), x...)
		b := observe(schema.Draw(t, "schema"), threshold.Draw(t, "threshold"), y...)
		sum := Add(a, b)
		if want := observe(min(a.Schema, b.Schema), sum.ZeroThreshold, append(x, y...)...); fmt.Sprint(sum) != fmt.Sprint(want) || Check(sum) != nil {
			t.Fatalf("the sum is %+v, want %+v", sum, want)
		}
		if got, want := Increase(a, sum), observe(sum.Schema, sum.ZeroThreshold, y...); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("the increase is %+v, want %+v", got, want)
		}
	})
}

func TestCustomBoundsThatDiffer(t *testing.T) {
	a := &Histogram{Schema: CustomSchema, Bounds: []float64{1, 2, 5}, Count: 15, Positive: []Bucket{{0, 1}, {1, 2}, {2, 4}, {3, 8}}}
	b := &Histogram{Schema: CustomSchema, Bounds: []float64{2, 3, 5, 9}, Count: 48, Positive: []Bucket{{1, 16}, {3, 32}}}
	want := &Histogram{Schema: CustomSchema, Bounds: []float64{2, 5}, Count: 63, Positive: []Bucket{{0, 3}, {1, 20}, {2, 40}}}
	if got := Add(a, b); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := Increase(a, b); got != b {
		t.Errorf("other bounds are no reset: %+v", got)
	}
	if got := Add(a, observe(0, 0, 7)); got.Count != 16 || len(got.Bounds) != 0 || Check(got) != nil {
		t.Errorf("the sum with an exponential histogram is %+v", got)
	}
	for q, want := range map[float64]float64{0: 0, 2.0 / 15: 1.5, 1: 5} {
		if got := a.Quantile(q); math.Abs(got-want) > 1e-9 {
			t.Errorf("quantile %v is %v, want %v", q, got, want)
		}
	}
}

func TestSumStaysSmall(t *testing.T) {
	var sum *Histogram
	for part := range int32(5) {
		h := &Histogram{Schema: MaxSchema, Count: MaxBuckets}
		for i := range int32(MaxBuckets) {
			h.Positive = append(h.Positive, Bucket{part*MaxBuckets + i, 1})
		}
		sum = Add(sum, h)
	}
	if err := Check(sum); err != nil || sum.Count != 5*MaxBuckets {
		t.Errorf("the sum has the count %v: %v", sum.Count, err)
	}
}

func TestCountCoversTheBuckets(t *testing.T) {
	for count, valid := range map[float64]bool{5: false, 6: true, 7: true} {
		if err := Check(&Histogram{Count: count, ZeroCount: 1, Positive: []Bucket{{1, 2}}, Negative: []Bucket{{1, 3}}}); (err == nil) != valid {
			t.Errorf("the count %v gives the error %v", count, err)
		}
	}
}

func FuzzBatch(f *testing.F) {
	labels := FromMap(map[string]string{NameLabel: "x", "a": "b"})
	b := Contents{Partitions: 2, Newest: 2000, Refused: 1, Refusal: "why", Points: []Point{
		{1, labels, Reading{Time: 1000, Value: 0.1, Replica: math.MaxUint32}},
		{2, "", Reading{Time: 1000, Start: 10, Value: -1 << 52, Delta: true}},
		{3, "", Reading{Time: 2000, Histogram: observe(2, 0.5, -3, 0, 7)}},
	}}
	encoded := AppendBatch(nil, &b)
	if got, err := DecodeBatch(encoded); err != nil || !reflect.DeepEqual(got, b) {
		f.Fatalf("got %+v, %v, want %+v", got, err, b)
	}
	f.Add(encoded)
	f.Fuzz(func(t *testing.T, data []byte) {
		b, err := DecodeBatch(data)
		if err != nil {
			return
		}
		again := AppendBatch(nil, &b)
		if _, err := DecodeBatch(again); err != nil {
			t.Fatal(err)
		}
		var last *Histogram
		for _, p := range b.Points {
			_ = p.Labels.With("a", "c").String()
			if p.Histogram != nil && last != nil {
				Add(last, Increase(last, p.Histogram)).Quantile(0.5)
			}
			last = p.Histogram
		}
	})
}

func TestAddKeepsASumWithoutObservations(t *testing.T) {
	some := &Histogram{Schema: 3, Count: 1, Sum: 2, Positive: []Bucket{{8, 1}}}
	none := &Histogram{Sum: 0.5}
	for _, sum := range []*Histogram{Add(some, none), Add(none, some)} {
		if sum.Sum != 2.5 || sum.Schema != 3 || some.Sum != 2 {
			t.Errorf("got %+v", sum)
		}
	}
}
