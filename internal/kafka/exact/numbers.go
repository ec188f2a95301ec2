// Package exact converts decimals, floats, times of day and JSON, and refuses where a value would change. The formats of a Schema
// Registry share it.
package exact

import (
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// MaxScale and maxDecimalBytes limit a decimal. PostgreSQL has up to 131,072 digits before the point and 16,383 after it.
const MaxScale, maxDecimalBytes = 1 << 17, 1 << 16

var decimalSyntax = regexp.MustCompile(`^([+-]?\d+)(?:\.(\d+))?(?:[eE]([+-]?\d{1,4}))?$`)

// ParseDecimal returns the number in a text such as "12.50" or "1e3" as an integer and a scale: 1250 and 2, or 1 and -3.
func ParseDecimal(text string) (unscaled *big.Int, scale int, ok bool) {
	if len(text) > MaxScale {
		return nil, 0, false
	}
	parts := decimalSyntax.FindStringSubmatch(text)
	if parts == nil {
		return nil, 0, false
	}
	exponent, _ := strconv.Atoi(parts[3]) // 0 if there is none
	unscaled, ok = new(big.Int).SetString(parts[1]+parts[2], 10)
	return unscaled, len(parts[2]) - exponent, ok
}

// Unscaled returns the integer that stands for the number in a text at a scale. It returns false if that would drop digits.
func Unscaled(text string, scale int) (*big.Int, bool) {
	n, own, ok := ParseDecimal(text)
	if !ok {
		return nil, false
	}
	power := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(max(scale-own, own-scale))), nil)
	if scale >= own {
		return n.Mul(n, power), true
	}
	_, rest := n.QuoRem(n, power, new(big.Int))
	return n, rest.Sign() == 0
}

// DecimalBytes returns the shortest big-endian two's complement of n that has at least size bytes.
func DecimalBytes(n *big.Int, size int) []byte {
	if n.Sign() >= 0 {
		return n.FillBytes(make([]byte, max(size, n.BitLen()/8+1)))
	}
	data := DecimalBytes(new(big.Int).Not(n), size)
	for i := range data {
		data[i] = ^data[i]
	}
	return data
}

// DecimalText returns the number for the result of [DecimalBytes] with all digits of its scale, such as "12.50". It returns false if
// data is empty, or if the number is too large.
func DecimalText(data []byte, scale int) (string, bool) {
	if len(data) == 0 || len(data) > maxDecimalBytes || scale < -MaxScale || scale > MaxScale {
		return "", false
	}
	n, sign := new(big.Int).SetBytes(data), ""
	if data[0] >= 0x80 {
		n, sign = n.Sub(new(big.Int).Lsh(big.NewInt(1), uint(8*len(data))), n), "-"
	}
	digits := n.String()
	if scale <= 0 && n.Sign() == 0 {
		return digits, true
	} else if scale <= 0 {
		return sign + digits + strings.Repeat("0", -scale), true
	}
	digits = strings.Repeat("0", max(0, scale+1-len(digits))) + digits
	return sign + digits[:len(digits)-scale] + "." + digits[len(digits)-scale:], true
}

// ParseFloat returns the float with 32 or 64 bits that is nearest to a number. It returns false for a number that is too large, and
// for an integer that would become another one.
func ParseFloat(text string, bits int) (float64, bool) {
	f, err := strconv.ParseFloat(text, bits)
	integer := len(text) > 7 && strings.Trim(text, "-0123456789") == ""
	// A writer that has a float prints either its exact value, or the shortest digits that stand for it and then zeros.
	return f, err == nil && (!integer || text == strconv.FormatFloat(f, 'f', 0, 64) || text == strconv.FormatFloat(f, 'f', -1, bits))
}
