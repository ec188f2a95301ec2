package avro

import (
	"cmp"
	"math"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/schema/exact"
)

// This file converts times between their encoded numbers, Go types and text.

var layouts = map[meaning]string{instant: time.RFC3339Nano, localTime: "2006-01-02T15:04:05.999999999", date: time.DateOnly}

var infinityTexts = [2]string{"-infinity", "infinity"}

// infinity returns "-infinity" or "infinity" if n represents an infinite time, and "" otherwise.
func (l logical) infinity(n int64) string {
	if l.infinities[0] == 0 {
		return ""
	}
	for i, text := range infinityTexts {
		if n == l.infinities[i] || n == infiniteMillis[i] {
			return text
		}
	}
	return ""
}

// timeOf returns the time for a number of units, in UTC.
func (l logical) timeOf(n int64) time.Time {
	if l.unit == day {
		return time.Unix(n*86400, 0).UTC()
	}
	perSecond := int64(time.Second / l.unit)
	return time.Unix(n/perSecond, n%perSecond*int64(l.unit)).UTC()
}

// unitsOf converts a time to whole units since 1970, rounding down. Types without a time zone use the wall-clock
// reading in the time's own location.
func (l logical) unitsOf(at time.Time) (int64, error) {
	seconds := at.Unix()
	_, offset := at.Zone()
	if l.meaning != instant {
		seconds += int64(offset)
	}
	if l.unit == day {
		return int64(math.Floor(float64(seconds) / 86400)), nil
	}
	perSecond := int64(time.Second / l.unit)
	n := seconds*perSecond + int64(at.Nanosecond())/int64(l.unit)
	if l.timeOf(n).Unix() != seconds {
		return 0, errField("is a %s, which cannot hold %v", l.name, at)
	}
	return n, nil
}

// durationOf converts n units to a time.Duration. It returns false on overflow.
func (l logical) durationOf(n int64) (time.Duration, bool) {
	d := time.Duration(n) * l.unit
	return d, int64(d/l.unit) == n
}

// timeText formats n units as a time or duration. It returns false if the value has no standard text form, like the
// year 300,000.
func (l logical) timeText(n int64) (string, bool) {
	if text := l.infinity(n); text != "" {
		return text, true
	}
	if l.isTime() {
		at := l.timeOf(n)
		return at.Format(layouts[l.meaning]), at.Year() >= 0 && at.Year() <= 9999
	}
	d, ok := l.durationOf(n)
	if l.meaning == span {
		return d.String(), ok
	}
	return exact.ClockText(d), ok && d >= 0
}

// parseTime parses text as a time. Types without a time zone accept a trailing "Z", because Debezium adds one.
func (l logical) parseTime(text string) (time.Time, error) {
	short := text
	if l.meaning != instant {
		short = strings.TrimSuffix(text, "Z")
	}
	at, err := time.Parse(layouts[l.meaning], short)
	if text == infinityTexts[0] || text == infinityTexts[1] {
		return at, errInfinite(text)
	} else if err != nil {
		example := time.Date(2026, 1, 31, 9, 30, 0, 0, time.UTC).Format(layouts[l.meaning])
		return at, errField("is a %s, and %.100q is not a time such as %q", l.name, text, example)
	}
	return at, nil
}

// parseAnyTime parses text as either a date or an instant. A string field's schema may not specify which one it holds.
func (l logical) parseAnyTime(text string) (time.Time, error) {
	meaning := instant
	if len(strings.TrimSuffix(text, "Z")) == len(time.DateOnly) {
		meaning = date
	}
	return logical{meaning: meaning, name: cmp.Or(l.name, "string")}.parseTime(text)
}

func errInfinite(text string) error {
	return errField("is %s, which a time.Time cannot hold: make the field a string", text)
}

// parseUnits parses a time or duration into a number of units. It returns an error rather than truncating.
func (l logical) parseUnits(text string) (int64, error) {
	for i, infinity := range infinityTexts {
		if text == infinity && l.infinities[i] != 0 {
			return l.infinities[i], nil
		}
	}
	tooPrecise := errField("is a %s, which is not precise enough for %.100q", l.name, text)
	if l.isTime() {
		at, err := l.parseTime(text)
		if err != nil {
			return 0, err
		} else if time.Duration(at.Nanosecond())%l.unit != 0 {
			return 0, tooPrecise
		}
		return l.unitsOf(at)
	}
	d, ok := exact.ParseClock(text)
	if other, err := time.ParseDuration(text); err == nil && l.meaning == span {
		d, ok = other, true
	}
	if !ok {
		return 0, errField("is a %s, and %.100q is not a time such as \"09:30:00\"", l.name, text)
	} else if d%l.unit != 0 {
		return 0, tooPrecise
	}
	return l.unitsOfDuration(d)
}

// unitsOfDuration converts d to whole units, dropping the remainder.
func (l logical) unitsOfDuration(d time.Duration) (int64, error) {
	withinDay := d >= 0 && d < day
	if l.meaning == timeOfDay && l.isStandard() && !withinDay {
		return 0, errField("is a %s, which is a time of day and cannot hold %v: use a plain long for a length of time", l.name, d)
	}
	return int64(d / l.unit), nil
}
