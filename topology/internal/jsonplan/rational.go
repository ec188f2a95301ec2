package jsonplan

import (
	"math"
	"math/big"
	"strconv"
)

// A big.Rat is Leat's type for decimal numbers, such as a database's prices. Its text is "99/100", or "3" for an integer.
// Its own methods are slow because they allow for any size, so this file handles the fractions that fit into int64s.

// appendRational appends the same text as x.AppendText.
func appendRational(dst []byte, x *big.Rat) ([]byte, error) {
	if !x.Num().IsInt64() || !x.Denom().IsInt64() {
		return x.AppendText(dst)
	}
	dst = strconv.AppendInt(dst, x.Num().Int64(), 10)
	if x.IsInt() {
		return dst, nil
	}
	return strconv.AppendInt(append(dst, '/'), x.Denom().Int64(), 10), nil
}

// parseRational has the same effect as to.UnmarshalText.
func parseRational(to *big.Rat, text []byte) error {
	numerator, denominator, ok := smallFraction(text)
	if !ok {
		return to.UnmarshalText(text)
	}
	to.SetInt64(numerator)
	to.Denom().SetInt64(denominator) // Denom returns a reference, and the fraction is already in lowest terms
	return nil
}

// smallFraction parses a fraction in lowest terms, or an integer. It returns false for zero, and for any other notation.
func smallFraction(text []byte) (numerator, denominator int64, ok bool) {
	s := scanner{src: text}
	negative := s.accept("-")
	above, ok := s.unsigned()
	below := uint64(1)
	if ok && s.accept("/") {
		below, ok = s.unsigned()
	}
	inRange := min(above, below) > 0 && max(above, below) <= math.MaxInt64
	if !ok || s.at < len(text) || !inRange || gcd(above, below) != 1 {
		return 0, 0, false
	}
	if negative {
		return -int64(above), int64(below), true
	}
	return int64(above), int64(below), true
}

func gcd(a, b uint64) uint64 {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
