package avro

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/leatlog/leat/internal/schema/exact"
)

// This file encodes scalar values. Each function returns an error if the type can't hold the value exactly.

func appendBytes[T string | []byte](dst []byte, data T) []byte {
	return append(binary.AppendVarint(dst, int64(len(data))), data...)
}

func appendBool(dst []byte, b bool) []byte {
	if b {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// appendRaw appends bytes, a string or a fixed type.
func (t *Type) appendRaw(dst, data []byte) ([]byte, error) {
	switch {
	case t.Kind == String && !utf8.Valid(data):
		return nil, errNotUTF8
	case t.Kind != Fixed:
		return appendBytes(dst, data), nil
	case len(data) != t.size:
		return nil, errField("has %d bytes, and the schema needs %d", len(data), t.size)
	}
	return append(dst, data...), nil
}

var errNotUTF8 = errField("is not valid UTF-8, which other readers of a string would replace: give it the type bytes in the schema")

func (t *Type) errCannotHold(v any) error {
	return errField("is a %v in the schema, which cannot hold %.100s", t, fmt.Sprint(v))
}

// appendInteger encodes n as t, which is a numeric or decimal type.
func (t *Type) appendInteger(dst []byte, n int64) ([]byte, error) {
	switch {
	case t.meaning == decimal:
		return t.appendDecimal(dst, strconv.FormatInt(n, 10))
	case t.Kind == Long, t.Kind == Int && int64(int32(n)) == n:
		return binary.AppendVarint(dst, n), nil
	case t.isFloat():
		if back, whole := wholeNumber(float64(n)); whole && back == n {
			return t.appendFloat(dst, float64(n))
		}
	}
	return nil, t.errCannotHold(n)
}

// appendFloat encodes f as t, which is a numeric or decimal type. Decimals use the shortest representation of f, such
// as 0.1.
func (t *Type) appendFloat(dst []byte, f float64) ([]byte, error) {
	switch n, whole := wholeNumber(f); {
	case t.meaning == decimal:
		return t.appendDecimal(dst, strconv.FormatFloat(f, 'f', -1, 64))
	case t.Kind == Double:
		return binary.LittleEndian.AppendUint64(dst, math.Float64bits(f)), nil
	case t.Kind == Float && fitsFloat32(f):
		return binary.LittleEndian.AppendUint32(dst, math.Float32bits(float32(f))), nil
	case t.isInteger() && whole:
		return t.appendInteger(dst, n)
	}
	return nil, t.errCannotHold(f)
}

func wholeNumber(f float64) (int64, bool) {
	return int64(f), f == math.Trunc(f) && f >= math.MinInt64 && f < math.MaxInt64
}

func fitsFloat32(f float64) bool { return float64(float32(f)) == f || math.IsNaN(f) }

// appendNumber parses text as a number and appends it. Floats and doubles round fractions to the nearest value, since
// even 0.1 has no exact representation.
func (t *Type) appendNumber(dst []byte, text string) ([]byte, error) {
	if t.meaning == decimal {
		return t.appendDecimal(dst, text)
	}
	if t.isFloat() {
		if f, ok := exact.ParseFloat(text, t.bits()); ok {
			return t.appendFloat(dst, f)
		}
	} else if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return t.appendInteger(dst, n)
	} else if n, ok := exact.Unscaled(text, 0); ok && n.IsInt64() {
		return t.appendInteger(dst, n.Int64())
	}
	return nil, t.errCannotHold(text)
}

var uuidSyntax = regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)

// appendText parses a value's text form, as produced by reader.text, and appends its encoding.
func (t *Type) appendText(dst []byte, text string) ([]byte, error) {
	switch {
	case t.Kind == String && !utf8.ValidString(text):
		return nil, errNotUTF8
	case t.Kind == String && t.meaning == uuid && t.isStandard() && !uuidSyntax.MatchString(text):
		return nil, errField("is a uuid in the schema, and other readers would fail at %.100q", text)
	case t.Kind == String:
		return appendBytes(dst, text), nil
	case t.Kind == Enum:
		if i := slices.Index(t.symbols, text); i >= 0 {
			return binary.AppendVarint(dst, int64(i)), nil
		}
		return nil, errField("is %.100q, which is not one of the symbols %.200s", text, strings.Join(t.symbols, ", "))
	case t.unit != 0:
		n, err := t.parseUnits(text)
		if err != nil {
			return nil, err
		}
		return t.appendInteger(dst, n)
	case t.meaning == uuid:
		if data, err := hex.DecodeString(strings.ReplaceAll(text, "-", "")); err == nil {
			return t.appendRaw(dst, data)
		}
	case t.meaning == period:
		var months, days, seconds, millis uint32
		_, _ = fmt.Sscanf(text, periodFormat, &months, &days, &seconds, &millis) // the comparison below catches any error
		millis += 1000 * seconds
		if fmt.Sprintf(periodFormat, months, days, millis/1000, millis%1000) == text {
			return binary.Append(dst, binary.LittleEndian, []uint32{months, days, millis})
		}
		return nil, errField("is a duration, and %.100q is not in the form \"P1M2DT3.000S\"", text)
	default:
		return t.appendNumber(dst, text)
	}
	return nil, t.errCannotHold(strconv.Quote(text))
}
