package plan

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/topology/serde"
)

// CalendarUnit is the length of calendar windows.
type CalendarUnit string

// The units.
const (
	Days   CalendarUnit = "days"
	Weeks  CalendarUnit = "weeks"
	Months CalendarUnit = "months"
)

// Calendar divides time into the days, weeks or months of a time zone.
type Calendar struct {
	Unit CalendarUnit
	Zone *time.Location
	// First is the first day of a week.
	First time.Weekday
}

// String returns a description such as "days in Europe/Berlin". Manifests contain it, so it must not change.
func (c *Calendar) String() string {
	if c.Unit == Weeks {
		return fmt.Sprintf("weeks from %v in %v", c.First, c.Zone)
	}
	return fmt.Sprintf("%s in %v", c.Unit, c.Zone)
}

// Window returns the window of a timestamp. A window that would start before 1970 starts at 0.
func (c *Calendar) Window(timestamp int64) serde.Window {
	local := time.UnixMilli(timestamp).In(c.Zone)
	year, month, day := local.Date()
	months, days := 0, 1
	switch c.Unit {
	case Weeks:
		day -= int(local.Weekday()-c.First+7) % 7
		days = 7
	case Months:
		day = 1
		months = 1
		days = 0
	}
	date := time.Date(year, month, day, 0, 0, 0, 0, time.UTC)
	w := serde.Window{End: c.startOf(date)}
	for w.End <= timestamp { // twice if the clocks were set back across midnight
		date = date.AddDate(0, months, days)
		w = serde.Window{Start: max(0, w.End), End: c.startOf(date)}
	}
	return w
}

// startOf returns the first instant of a date in the calendar's zone. date is given as midnight UTC. time.Date can't
// be used, because its result is unspecified if midnight is skipped or repeated.
func (c *Calendar) startOf(date time.Time) int64 {
	for from := date.Add(-24 * time.Hour).In(c.Zone); ; {
		_, offset := from.Zone()
		_, change := from.ZoneBounds()
		midnight := date.Add(-time.Duration(offset) * time.Second)
		if !change.After(from) || midnight.Before(change) {
			return max(from.UnixMilli(), midnight.UnixMilli())
		}
		from = change
	}
}

// CalendarKeys returns the serde for the keys of a store with calendar windows. Like [serde.Windowed], it
// encodes only the start of a window.
func CalendarKeys[K any](inner serde.Serde[K], c *Calendar) serde.Serde[serde.WindowedKey[K]] {
	return calendarKeys[K]{fmt.Sprintf("windowed(%s,%v)", inner.Name(), c), serde.Windowed(inner, 0), c}
}

type calendarKeys[K any] struct {
	name     string
	starts   serde.Serde[serde.WindowedKey[K]]
	calendar *Calendar
}

func (s calendarKeys[K]) Name() string { return s.name }

func (s calendarKeys[K]) Append(dst []byte, key serde.WindowedKey[K]) ([]byte, error) {
	key.End = key.Start
	return s.starts.Append(dst, key)
}

func (s calendarKeys[K]) Decode(src []byte) (serde.WindowedKey[K], error) {
	key, err := s.starts.Decode(src)
	key.End = s.calendar.Window(key.Start).End
	return key, err
}
