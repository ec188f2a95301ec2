package avro

import (
	"cmp"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/schema/exact"
)

// meaning classifies logical types by what their values represent.
type meaning uint8

const (
	plain meaning = iota
	// decimal is an unscaled integer stored as bytes. The scale is normally part of the type, but Debezium's
	// VariableScaleDecimal and Avro's big-decimal store it in each value.
	decimal
	// instant, localTime and date are stored as a number of units since 1970, or as a string. A localTime has no time
	// zone.
	instant
	localTime
	date
	// timeOfDay and span are stored as a number of units. A timeOfDay can also be a string.
	timeOfDay
	span
	// period is Avro's duration: months, days and milliseconds.
	period
	uuid
	// embeddedJSON is a string that contains JSON.
	embeddedJSON
	// unsureDecimal is an ambiguous string: either a decimal's text, or its unscaled bytes in base64. See
	// [ConnectTypeFor].
	unsureDecimal
)

// logical is a logical type of Avro or of Kafka Connect.
type logical struct {
	meaning meaning
	name    string
	unit    time.Duration
	// infinities are the numbers that Debezium writes for PostgreSQL's -infinity and infinity. Both are zero for other
	// types.
	infinities [2]int64
	// precision is 0 if the number of digits has no limit.
	scale, precision int
}

const day = 24 * time.Hour

// Debezium's sentinel values for infinite times. Some versions write the millisecond values regardless of the unit.
var (
	infiniteMillis = [2]int64{-9223372036832400000, 9223372036825200000}
	infiniteLongs  = [2]int64{-1 << 63, 1<<63 - 1}
	infiniteDays   = [2]int64{-2147472691, 2146033979}
)

// logicals lists the supported logical types, keyed by Avro logicalType or by Kafka Connect name.
var logicals = map[string]logical{
	"decimal":                {meaning: decimal},
	bigDecimalName:           {meaning: decimal},
	"uuid":                   {meaning: uuid},
	"duration":               {meaning: period},
	"date":                   {meaning: date, unit: day},
	"time-millis":            {meaning: timeOfDay, unit: time.Millisecond},
	"time-micros":            {meaning: timeOfDay, unit: time.Microsecond},
	"timestamp-millis":       {meaning: instant, unit: time.Millisecond},
	"timestamp-micros":       {meaning: instant, unit: time.Microsecond},
	"timestamp-nanos":        {meaning: instant, unit: time.Nanosecond},
	"local-timestamp-millis": {meaning: localTime, unit: time.Millisecond},
	"local-timestamp-micros": {meaning: localTime, unit: time.Microsecond},
	"local-timestamp-nanos":  {meaning: localTime, unit: time.Nanosecond},

	"org.apache.kafka.connect.data.Decimal":   {meaning: decimal},
	"org.apache.kafka.connect.data.Date":      {meaning: date, unit: day},
	"org.apache.kafka.connect.data.Time":      {meaning: timeOfDay, unit: time.Millisecond},
	"org.apache.kafka.connect.data.Timestamp": {meaning: instant, unit: time.Millisecond},

	variableDecimalName:               {meaning: decimal},
	"io.debezium.data.Uuid":           {meaning: uuid},
	"io.debezium.data.Json":           {meaning: embeddedJSON},
	"io.debezium.time.Date":           {meaning: date, unit: day, infinities: infiniteDays},
	"io.debezium.time.Time":           {meaning: timeOfDay, unit: time.Millisecond},
	"io.debezium.time.MicroTime":      {meaning: timeOfDay, unit: time.Microsecond},
	"io.debezium.time.NanoTime":       {meaning: timeOfDay, unit: time.Nanosecond},
	"io.debezium.time.Timestamp":      {meaning: localTime, unit: time.Millisecond, infinities: infiniteMillis},
	"io.debezium.time.MicroTimestamp": {meaning: localTime, unit: time.Microsecond, infinities: infiniteLongs},
	"io.debezium.time.NanoTimestamp":  {meaning: localTime, unit: time.Nanosecond, infinities: infiniteLongs},
	"io.debezium.time.MicroDuration":  {meaning: span, unit: time.Microsecond},
	"io.debezium.time.NanoDuration":   {meaning: span, unit: time.Nanosecond},
	"io.debezium.time.ZonedTimestamp": {meaning: instant},
	"io.debezium.time.IsoTimestamp":   {meaning: instant},
	"io.debezium.time.IsoDate":        {meaning: date},
	"io.debezium.time.IsoTime":        {meaning: timeOfDay},
}

const variableDecimalName, bigDecimalName = "io.debezium.data.VariableScaleDecimal", "big-decimal"

// explain sets t's logical type from the schema attributes in o. Unknown or invalid logical types are ignored, as the
// specification requires.
func (t *Type) explain(o object) {
	parameters := objectOf(o["connect.parameters"])
	names := []string{o.text("connect.name"), o.text("logicalType")}
	if t.Name == variableDecimalName {
		names = append(names, t.Name)
	}
	for _, name := range names {
		l := logicals[name]
		l.name = name
		if l.meaning == decimal && t.Kind != Record {
			scale := object{"scale": cmp.Or(o["scale"], parameters["scale"], any(0))}
			var valid bool
			l.scale, valid = scale.number("scale")
			if !valid || l.scale < -exact.MaxScale || l.scale > exact.MaxScale {
				continue
			}
			l.precision, _ = o.number("precision")
		}
		if t.meaning == plain && t.canMean(l) {
			t.logical = l
		}
	}
}

func (t *Type) canMean(l logical) bool {
	switch {
	case l.meaning == plain:
		return false
	case l.name == variableDecimalName:
		f := t.Fields
		return len(f) == 2 && f[0].Name == "scale" && f[0].Type.Kind == Int && f[1].Name == "value" && f[1].Type.Kind == Bytes
	case l.name == bigDecimalName:
		return t.Kind == Bytes
	case l.meaning == decimal:
		return t.isBytes()
	case l.meaning == period:
		return t.Kind == Fixed && t.size == 12
	case l.meaning == uuid && t.Kind == Fixed:
		return t.size == 16
	case l.unit != 0:
		return t.isInteger()
	}
	return t.Kind == String
}

func (l logical) isTime() bool {
	return l.meaning == instant || l.meaning == localTime || l.meaning == date
}

func (l logical) isDuration() bool { return l.meaning == timeOfDay || l.meaning == span }

// isStandard reports whether the Avro specification defines the logical type. If so, other readers will reject values
// that violate the specification.
func (l logical) isStandard() bool { return l.meaning != plain && !strings.Contains(l.name, ".") }

// sameUnit reports whether a raw value means the same thing in both types. A type that doesn't specify a unit or
// scale matches any other.
func (l logical) sameUnit(other logical) bool {
	unspecified := l.meaning == plain || other.meaning == plain
	return unspecified || (l.unit == other.unit && l.scale == other.scale && l.isTime() == other.isTime())
}
