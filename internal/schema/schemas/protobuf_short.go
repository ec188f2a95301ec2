package schemas

import (
	"fmt"
	"math/big"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/leatlog/leat/internal/schema/exact"
)

// shortForm is a compact text form for a common protobuf message, such as "12.50 EUR" for Money.
type shortForm struct {
	example string
	// format builds the text from the message's fields. parse returns the fields as a JSON object, or nil if the text is
	// invalid.
	format func(field func(name string) protoreflect.Value) string
	parse  func(text string) map[string]any
}

var shortForms = map[protoreflect.FullName]shortForm{
	"google.type.Money": {"12.50 EUR", func(field func(string) protoreflect.Value) string {
		nanos := new(big.Int).Mul(big.NewInt(field("units").Int()), big.NewInt(1e9))
		amount := new(big.Rat).SetFrac(nanos.Add(nanos, big.NewInt(field("nanos").Int())), big.NewInt(1e9))
		digits, _ := amount.FloatPrec()
		if digits == 1 {
			digits = 2
		}
		return strings.TrimSpace(amount.FloatString(digits) + " " + field("currency_code").String())
	}, func(text string) map[string]any {
		amount, currency, _ := strings.Cut(text, " ")
		all, ok := exact.Unscaled(amount, 9)
		if !ok || strings.ContainsAny(currency, " .0123456789") {
			return nil
		}
		units, nanos := all.QuoRem(all, big.NewInt(1e9), new(big.Int))
		return map[string]any{"currency_code": currency, "units": units, "nanos": nanos}
	}},
	"google.type.Date": {"2026-01-31", func(field func(string) protoreflect.Value) string {
		return fmt.Sprintf("%04d-%02d-%02d", field("year").Int(), field("month").Int(), field("day").Int())
	}, func(text string) map[string]any {
		at, err := time.Parse(time.DateOnly, text)
		if err != nil {
			return nil
		}
		return map[string]any{"year": at.Year(), "month": at.Month(), "day": at.Day()}
	}},
	"google.type.TimeOfDay": {"09:30:00", func(field func(string) protoreflect.Value) string {
		seconds := (field("hours").Int()*60+field("minutes").Int())*60 + field("seconds").Int()
		return exact.ClockText(time.Duration(seconds*1e9 + field("nanos").Int()))
	}, func(text string) map[string]any {
		d, ok := exact.ParseClock(text)
		if !ok || d > 24*time.Hour {
			return nil
		}
		return map[string]any{"hours": d / time.Hour, "minutes": d / time.Minute % 60, "seconds": d / time.Second % 60, "nanos": d % time.Second}
	}},
	"google.type.Decimal": {"12.50", func(field func(string) protoreflect.Value) string {
		return field("value").String()
	}, func(text string) map[string]any {
		if _, _, ok := exact.ParseDecimal(text); !ok {
			return nil
		}
		return map[string]any{"value": text}
	}},
	"confluent.type.Decimal": {"12.50", func(field func(string) protoreflect.Value) string {
		if scale := field("scale").Int(); scale >= -1000 && scale <= 1000 {
			text, _ := exact.DecimalText(field("value").Bytes(), int(scale))
			return text
		}
		return ""
	}, func(text string) map[string]any {
		n, scale, ok := exact.ParseDecimal(text)
		if !ok {
			return nil
		}
		return map[string]any{"value": exact.DecimalBytes(n, 0), "precision": len(new(big.Int).Abs(n).String()), "scale": scale}
	}},
}

// shortText returns the short form of a message. It returns false if there is none, as for a date without a year.
func shortText(m protoreflect.Message) (string, bool) {
	d := m.Descriptor()
	form := shortForms[d.FullName()]
	if form.format == nil || len(m.GetUnknown()) > 0 {
		return "", false
	}
	// A schema may define its own message with a built-in name. Use the short form only if the fields match the built-in
	// definition.
	found, _ := builtInFiles().FindDescriptorByName(d.FullName())
	fields, usual := d.Fields(), found.(protoreflect.MessageDescriptor).Fields()
	for i := range max(fields.Len(), usual.Len()) {
		if fields.Len() != usual.Len() || fields.Get(i).Name() != usual.Get(i).Name() || fields.Get(i).Kind() != usual.Get(i).Kind() || fields.Get(i).IsList() {
			return "", false
		}
	}
	text := form.format(func(name string) protoreflect.Value { return m.Get(fields.ByName(protoreflect.Name(name))) })
	return text, form.parse(text) != nil
}
