package aggregate

import (
	"fmt"
	"math"
	"math/bits"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/varint"
	"github.com/leatlog/leat/topology/serde"
)

// Total holds the sum and count of a set of numbers. The result is bit-for-bit identical however the additions are
// ordered or grouped.
//
// A float64 sum doesn't have this property: (1e16 + 1) + 1 is 1e16, but 1e16 + (1 + 1) is not. Total instead writes
// each number in base 2^64, as a multiple of the smallest float64, and sums each of the 33 digit places separately,
// without carrying. It keeps only the highest place that any number has used and the two below it. Neither the choice
// of places nor their sums depend on the order. The sum is therefore exact, except for bits more than 128 positions
// below the leading bit of the largest number, and it is rounded only when it is read. This is binned summation
// (Demmel and Nguyen, "Parallel Reproducible Summation", 2015).
type Total struct {
	count int64
	// places holds the digit sums for the places top, top-1 and top-2. top is the highest place that any number has used.
	places [3]int128
	top    uint8
	// special records whether +Inf, -Inf or NaN was added.
	special uint8
}

const (
	hasPlusInf = 1 << iota
	hasMinusInf
	hasNaN = hasPlusInf | hasMinusInf // NaN needs no bit of its own, because +Inf plus -Inf is NaN
)

// leastExponent is the exponent of the smallest positive float64, which is the unit of place 0.
const leastExponent = -1074

// int128 is in two's complement.
type int128 struct{ high, low uint64 }

func (a int128) plus(b int128) int128 {
	low, carry := bits.Add64(a.low, b.low, 0)
	return int128{a.high + b.high + carry, low}
}

// AddFloat adds a floating-point number.
func (t *Total) AddFloat(f float64) {
	const fractionBits = 52
	raw := math.Float64bits(f)
	fraction := raw & (1<<fractionBits - 1)
	exponent := int(raw >> fractionBits & 0x7ff)
	switch {
	case math.IsNaN(f):
		t.count++
		t.special = hasNaN
	case math.IsInf(f, 0):
		t.count++
		t.special |= hasPlusInf << (raw >> 63)
	case exponent == 0: // subnormal
		t.add(fraction, 0, f < 0)
	default:
		t.add(fraction|1<<fractionBits, exponent-1, f < 0)
	}
}

// AddInteger adds an integer, given as its absolute value and its sign.
func (t *Total) AddInteger(magnitude uint64, negative bool) {
	t.add(magnitude, -leastExponent, negative)
}

// add adds magnitude × 2^shift times the smallest float64, or subtracts that amount if negative is set.
func (t *Total) add(magnitude uint64, shift int, negative bool) {
	t.count++
	for n, digit := range [2]uint64{magnitude << (shift % 64), magnitude >> (64 - shift%64)} {
		place := shift/64 + n
		switch {
		case digit == 0:
		case negative:
			t.addAt(place, int128{math.MaxUint64, -digit})
		default:
			t.addAt(place, int128{0, digit})
		}
	}
}

func (t *Total) addAt(place int, digits int128) {
	for ; int(t.top) < place; t.top++ {
		t.places = [3]int128{{}, t.places[0], t.places[1]}
	}
	if n := int(t.top) - place; n < len(t.places) {
		t.places[n] = t.places[n].plus(digits)
	}
}

// Plus returns the combined total of t and other.
func (t Total) Plus(other Total) Total {
	t.count += other.count
	t.special |= other.special
	for n, digits := range other.places {
		t.addAt(int(other.top)-n, digits)
	}
	return t
}

// Sum returns the float64 that is nearest to the sum.
func (t Total) Sum() float64 { return math.Ldexp(t.rounded()) }

// Mean returns the sum divided by the count. It is finite if all numbers are, even if their sum is not.
func (t Total) Mean() float64 {
	fraction, exponent := t.rounded()
	return math.Ldexp(fraction/float64(t.count), exponent)
}

// rounded returns the sum as fraction * 2^exponent.
func (t *Total) rounded() (fraction float64, exponent int) {
	if t.special != 0 {
		return [...]float64{hasPlusInf: math.Inf(1), hasMinusInf: math.Inf(-1), hasNaN: math.NaN()}[t.special], 0
	}
	var words [4]uint64 // the least significant first
	var rest int128
	for n := range t.places {
		rest = rest.plus(t.places[2-n])
		words[n] = rest.low
		rest = int128{uint64(int64(rest.high) >> 63), rest.high}
	}
	words[3] = rest.low
	sign := 1.0
	if int64(words[3]) < 0 {
		sign = -1
		for n, borrow := 0, uint64(0); n < len(words); n++ {
			words[n], borrow = bits.Sub64(0, words[n], borrow)
		}
	}
	exponent = leastExponent + 64*(int(t.top)+1)
	for n := 0; n < 3 && words[3] == 0; n++ {
		words = [4]uint64{0, words[0], words[1], words[2]}
		exponent -= 64
	}
	zeros := bits.LeadingZeros64(words[3])
	leading := words[3]<<zeros | words[2]>>(64-zeros)
	if words[2]<<zeros|words[1]|words[0] != 0 {
		leading |= 1 // nonzero bits were cut off, so the value must not be rounded as an exact tie
	}
	return sign * float64(leading), exponent - zeros
}

// MarshalText formats the total for display in the console.
func (t Total) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%v in %d records", t.Sum(), t.count), nil
}

// TotalSerde is the serde of [Total].
type TotalSerde struct{}

// Name implements Serde.
func (TotalSerde) Name() string { return plan.TotalFormat }

// Append implements Serde.
func (TotalSerde) Append(dst []byte, t Total) ([]byte, error) {
	dst = varint.Append(append(dst, t.top, t.special), t.count)
	for _, digits := range t.places {
		dst = varint.Append(dst, int64(digits.high), int64(digits.low))
	}
	return dst, nil
}

// Decode implements Serde.
func (TotalSerde) Decode(src []byte) (Total, error) {
	if len(src) >= 2 && src[1] <= hasNaN {
		in := varint.Reader{Rest: src[2:]}
		t := Total{top: src[0], special: src[1], count: in.Int()}
		for i := range t.places {
			t.places[i] = int128{uint64(in.Int()), uint64(in.Int())}
		}
		if !in.Failed && !in.More() {
			return t, nil
		}
	}
	return Total{}, fmt.Errorf("%w: %d bytes are not a sum and a count", serde.ErrFormat, len(src))
}
