package avro

import (
	"encoding/binary"
	"strings"

	"github.com/leatlog/leat/internal/schema/exact"
)

// decimal reads a decimal and formats it with as many fractional digits as its scale, such as "12.50".
func (r *reader) decimal(t *Type) string {
	scale := t.scale
	var data []byte
	if t.Kind == Record {
		scale = int(r.integer(t.Fields[0].Type))
		data = r.bytes(t.Fields[1].Type)
	} else {
		data = r.bytes(t)
		if t.name == bigDecimalName && r.err == nil { // the bytes contain the integer as bytes, and then the scale
			inner := newReader(data)
			data = inner.take(inner.long())
			scale = int(inner.long())
			if inner.close() != nil {
				r.fail(errField("is not a valid big-decimal"))
			}
		}
	}
	if !r.spend(min(max(scale, -scale), exact.MaxScale) / 4) { // charge for the zeros that pad the text
		return ""
	}
	text, ok := exact.DecimalText(data, scale)
	if !ok {
		r.fail(errField("is not a valid decimal: it has %d bytes and the scale %d", len(data), scale))
	}
	return text
}

var variableDecimal = &Type{
	Kind: Record, Name: variableDecimalName, logical: logical{meaning: decimal, name: variableDecimalName},
	Fields: []Field{{Name: "scale", Type: &Type{Kind: Int}}, {Name: "value", Type: &Type{Kind: Bytes}}},
}

// appendDecimal parses text as a decimal number and appends its encoding. It never rounds.
func (t *Type) appendDecimal(dst []byte, text string) ([]byte, error) {
	n, scale, ok := exact.ParseDecimal(text)
	if !ok {
		return nil, errField("is a decimal, and %.100q is not a number such as 12.5", text)
	}
	if t.Kind == Record {
		return appendBytes(binary.AppendVarint(dst, int64(scale)), exact.DecimalBytes(n, 0)), nil
	}
	if t.name == bigDecimalName {
		return appendBytes(dst, binary.AppendVarint(appendBytes(nil, exact.DecimalBytes(n, 0)), int64(scale))), nil
	}
	if n, ok = exact.Unscaled(text, t.scale); !ok {
		return nil, errField("has %d digits after the point, and %.100s needs more: round it", t.scale, text)
	}
	data := exact.DecimalBytes(n, t.size)
	exceedsPrecision := t.precision > 0 && len(strings.TrimPrefix(n.String(), "-")) > t.precision
	exceedsSize := t.Kind == Fixed && len(data) > t.size
	if exceedsPrecision || exceedsSize {
		return nil, errField("is a decimal with too few digits for %.100s", text)
	}
	return t.appendRaw(dst, data)
}
