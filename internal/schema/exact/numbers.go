// Package exact converts decimals, floats, times of day and JSON, and fails if a conversion would change the value.
// It is shared by the Avro, protobuf and JSON Schema serdes.
package exact

import (
	"math"
	"math/big"
	"reflect"
	"regexp"
	"strconv"
	"strings"
)

// MaxScale and maxDecimalBytes limit a decimal's size. They are large enough for PostgreSQL, which allows 131,072
// digits before the point and 16,383 after it.
const MaxScale, maxDecimalBytes = 1 << 17, 1 << 16

var decimalSyntax = regexp.MustCompile(`^([+-]?\d+)(?:\.(\d+))?(?:[eE]([+-]?\d{1,4}))?$`)

// ParseDecimal parses a number into an unscaled integer and a scale. "12.50" yields 1250 and 2, and "1e3" yields 1
// and -3.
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

// Unscaled parses a number and multiplies it by 10^scale. It returns false if the result isn't an integer.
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

// DecimalText formats a decimal, given its bytes from [DecimalBytes] and its scale. Trailing zeros are kept, as in
// "12.50". It returns false if data is empty or the number is too large.
func DecimalText(data []byte, scale int) (string, bool) {
	if len(data) == 0 || len(data) > maxDecimalBytes || scale < -MaxScale || scale > MaxScale {
		return "", false
	}
	n := new(big.Int).SetBytes(data)
	sign := ""
	if data[0] >= 0x80 {
		n = n.Sub(new(big.Int).Lsh(big.NewInt(1), uint(8*len(data))), n)
		sign = "-"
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

// SetInteger parses text into v, which can have any integer type. It reports whether the number fits exactly.
func SetInteger(v reflect.Value, text string) bool {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && v.CanInt() {
		v.SetInt(n)
		return v.Int() == n
	}
	switch n, whole := Unscaled(text, 0); {
	case whole && v.CanInt() && n.IsInt64():
		v.SetInt(n.Int64())
		return v.Int() == n.Int64()
	case whole && v.CanUint() && n.IsUint64():
		v.SetUint(n.Uint64())
		return v.Uint() == n.Uint64()
	}
	return false
}

// ParseFloat parses text as the nearest 32-bit or 64-bit float. Fractions may be rounded, since even 0.1 has no exact
// representation. It returns false if the number overflows, underflows to 0, or would be rounded to a different
// integer.
func ParseFloat(text string, bits int) (float64, bool) {
	f, err := strconv.ParseFloat(text, bits)
	switch {
	case err != nil:
		return f, false
	case f == 0:
		digits, _, _ := strings.Cut(strings.ToLower(text), "e")
		return f, !strings.ContainsAny(digits, "123456789")
	case math.Abs(f) < 1<<24, bits == 64 && math.Abs(f) < 1<<53: // every integer in this range is exact
		return f, true
	}
	// Accept a large number only if it looks like a printed float: the float's exact value, its shortest digits padded
	// with zeros, or its leading digits with an exponent.
	n, whole := Unscaled(text, 0)
	if !whole {
		return f, false
	}
	_, scale, _ := ParseDecimal(text)
	lastDigit := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(max(0, -scale))), nil)
	value, _ := big.NewFloat(f).Int(nil)
	return f, n.String() == strconv.FormatFloat(f, 'f', -1, bits) || value.Sub(value, n).CmpAbs(lastDigit) < 0
}
