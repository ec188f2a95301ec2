package aggregate

import (
	"fmt"
	"math"
	"math/big"

	"github.com/leatlog/leat/internal/plan/varint"
	"github.com/leatlog/leat/topology/serde"
)

// ExactSum is the sum of a set of numbers from which numbers can also be removed. The zero value is the empty set.
//
// A [Total] can't do that. If it holds 1e300 and 1, it has discarded the 1, and removing 1e300 would leave 0. ExactSum
// keeps every bit, which takes at most 270 bytes, and counts the values that aren't finite.
//
// Its methods return a new sum, so copies can be shared.
type ExactSum struct {
	// The finite numbers add up to mantissa × 2^exponent. The mantissa is odd, or nil for a sum of 0, so equal sums have
	// equal encodings.
	mantissa *big.Int
	exponent int64
	// count includes the numbers that the other fields count.
	count, plusInfs, minusInfs, nans int64
}

// Count returns how many numbers the set has.
func (s ExactSum) Count() int64 { return s.count }

// WithFloat adds f to the set if sign is 1, and removes f if sign is -1.
func (s ExactSum) WithFloat(f float64, sign int64) ExactSum {
	const mantissaBits = 53
	s.count += sign
	switch {
	case math.IsNaN(f):
		s.nans += sign
	case math.IsInf(f, 1):
		s.plusInfs += sign
	case math.IsInf(f, -1):
		s.minusInfs += sign
	default:
		fraction, exponent := math.Frexp(f)
		s.add(big.NewInt(sign*int64(fraction*(1<<mantissaBits))), int64(exponent-mantissaBits))
	}
	return s
}

// WithInteger is [ExactSum.WithFloat] for an integer, which it may modify.
func (s ExactSum) WithInteger(n *big.Int, sign int64) ExactSum {
	s.count += sign
	if sign < 0 {
		n.Neg(n)
	}
	s.add(n, 0)
	return s
}

// add adds n × 2^exponent. It reuses n for the new mantissa.
func (s *ExactSum) add(n *big.Int, exponent int64) {
	switch {
	case s.mantissa == nil:
	case exponent >= s.exponent:
		n.Lsh(n, uint(exponent-s.exponent))
		n.Add(n, s.mantissa)
		exponent = s.exponent
	default:
		n.Add(n, new(big.Int).Lsh(s.mantissa, uint(s.exponent-exponent)))
	}
	if n.Sign() == 0 {
		s.mantissa = nil
		s.exponent = 0
		return
	}
	zeros := n.TrailingZeroBits()
	s.mantissa = n.Rsh(n, zeros)
	s.exponent = exponent + int64(zeros)
}

// Integer returns the sum of a set of integers.
func (s ExactSum) Integer() *big.Int {
	if s.mantissa == nil {
		return new(big.Int)
	}
	return new(big.Int).Lsh(s.mantissa, uint(s.exponent))
}

// Float returns the float64 that is nearest to the sum.
func (s ExactSum) Float() float64 {
	switch {
	case s.nans > 0, s.plusInfs > 0 && s.minusInfs > 0:
		return math.NaN()
	case s.plusInfs > 0:
		return math.Inf(1)
	case s.minusInfs > 0:
		return math.Inf(-1)
	case s.mantissa == nil:
		return 0
	}
	sum := new(big.Float).SetInt(s.mantissa)
	nearest, _ := sum.SetMantExp(sum, int(s.exponent)).Float64()
	return nearest
}

// MarshalText formats the sum for display in the console.
func (s ExactSum) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%v in %d rows", s.Float(), s.count), nil
}

// ExactSumSerde encodes an [ExactSum] as six varints, followed by the mantissa's absolute value:
//
//	| count | +Infs | -Infs | NaNs | exponent | sign | mantissa (n) |
type ExactSumSerde struct {
	// Of names the type of the numbers, so that a deploy notices if it changes.
	Of string
}

// largestExponent bounds the exponent of any sum of up to 2^63 float64s.
const largestExponent = 1100

// Name implements Serde.
func (s ExactSumSerde) Name() string { return "exact-sum(" + s.Of + ")" }

// Append implements Serde.
func (ExactSumSerde) Append(dst []byte, s ExactSum) ([]byte, error) {
	mantissa := s.mantissa
	if mantissa == nil {
		mantissa = new(big.Int)
	}
	dst = varint.Append(dst, s.count, s.plusInfs, s.minusInfs, s.nans, s.exponent, int64(mantissa.Sign()))
	return append(dst, mantissa.Bytes()...), nil
}

// Decode implements Serde.
func (ExactSumSerde) Decode(src []byte) (ExactSum, error) {
	in := varint.Reader{Rest: src}
	s := ExactSum{count: in.Int(), plusInfs: in.Int(), minusInfs: in.Int(), nans: in.Int(), exponent: in.Int()}
	sign := in.Int()
	isInRange := -largestExponent <= s.exponent && s.exponent <= largestExponent
	if in.Failed || !isInRange || (sign != 0) != in.More() {
		return ExactSum{}, fmt.Errorf("%w: %d bytes are not an exact sum", serde.ErrFormat, len(src))
	}
	if sign != 0 {
		s.mantissa = new(big.Int).SetBytes(in.Rest)
	}
	if sign < 0 {
		s.mantissa.Neg(s.mantissa)
	}
	return s, nil
}
