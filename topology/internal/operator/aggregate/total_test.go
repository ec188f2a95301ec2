package aggregate

import (
	"math"
	"math/big"
	"testing"

	"pgregory.net/rapid"
)

func totalOf(numbers ...float64) (t Total) {
	for _, n := range numbers {
		t.AddFloat(n)
	}
	return t
}

func TestTotalDependsOnNoOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		numbers := rapid.SliceOf(rapid.Float64()).Draw(t, "numbers")
		shuffled := rapid.Permutation(numbers).Draw(t, "shuffled")
		cut := rapid.IntRange(0, len(numbers)).Draw(t, "cut")
		encoded, _ := TotalSerde{}.Append(nil, totalOf(shuffled[cut:]...))
		partial, err := TotalSerde{}.Decode(encoded)
		if got, want := totalOf(shuffled[:cut]...).Plus(partial), totalOf(numbers...); err != nil || got != want {
			t.Fatalf("got %#v, %v, want %#v", got, err, want)
		}
	})
}

func TestTotalIsRoundedOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var total Total
		exact := new(big.Float).SetPrec(4096)
		least := rapid.IntRange(-1130, 895).Draw(t, "least exponent")
		for range rapid.IntRange(1, 20).Draw(t, "count") {
			n := math.Ldexp(float64(rapid.Int64Range(-1<<53, 1<<53).Draw(t, "digits")), least+rapid.IntRange(0, 75).Draw(t, "exponent"))
			total.AddFloat(n)
			exact.Add(exact, big.NewFloat(n))
		}
		if want, _ := exact.Float64(); total.Sum() != want {
			t.Fatalf("the sum is %v, want %v", total.Sum(), want)
		}
	})
}

func TestTotalAtTheLimits(t *testing.T) {
	inf, most := math.Inf(1), math.MaxFloat64
	for _, c := range []struct {
		numbers   []float64
		sum, mean float64
	}{
		{[]float64{most, most}, inf, most},
		{[]float64{most, most, -most, 0}, most, most / 4},
		{[]float64{1 << 53, 1, 0x1p-60, 0}, 1<<53 + 2, 1<<51 + 0.5},
		{[]float64{1, -1}, 0, 0},
		{[]float64{1, -inf}, -inf, -inf},
		{[]float64{inf, -inf}, math.NaN(), math.NaN()},
		{[]float64{math.NaN(), inf}, math.NaN(), math.NaN()},
	} {
		total := totalOf(c.numbers...)
		if math.Float64bits(total.Sum()) != math.Float64bits(c.sum) || math.Float64bits(total.Mean()) != math.Float64bits(c.mean) {
			t.Errorf("%v: the sum is %v and the mean %v, want %v and %v", c.numbers, total.Sum(), total.Mean(), c.sum, c.mean)
		}
	}
}
