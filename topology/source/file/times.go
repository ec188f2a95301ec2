package file

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// layouts are the built-in time formats. Their order doesn't matter: if two layouts match a string, they yield the same
// time. They omit fractional seconds, which time.Parse accepts anyway.
var layouts = func() []string {
	all := []string{
		time.RFC3339, "2006-01-02", "2006/1/2", "20060102", "20060102150405", "20060102T150405", "20060102T150405Z0700",
		time.RFC1123, time.RFC1123Z, time.ANSIC, time.UnixDate, "02/Jan/2006:15:04:05 -0700", "2 Jan 2006", "2-Jan-2006", "Jan 2, 2006",
	}
	for _, date := range []string{"2006-01-02 ", "2006-01-02T", "2006/1/2 "} {
		for _, clock := range []string{"15:04:05", "15:04"} {
			for _, zone := range []string{"", "Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " MST", " -0700 MST"} {
				all = append(all, date+clock+zone)
			}
		}
	}
	return all
}()

// unixTime matches the seconds since 1970 and their fraction, for times after 1973. Milliseconds, microseconds and
// nanoseconds are the same digits without the point.
var unixTime = regexp.MustCompile(`^(?:(\d{9,10})(?:\.(\d{1,9}))?|(\d{10})((?:\d{3}){1,3}))$`)

// timeParser parses the times of one CSV file.
type timeParser struct {
	own  []string
	zone *time.Location
	// recent is the index of the built-in layout that matched last. It usually fits the next row too.
	recent int
}

func (p *timeParser) parse(text string) (time.Time, error) {
	for _, layout := range p.own {
		if t, ok := p.try(layout, text); ok {
			return t, nil
		}
	}
	if t, ok := p.try(layouts[p.recent], text); ok {
		return t, nil
	}
	if parts := unixTime.FindStringSubmatch(text); parts != nil {
		fraction := (parts[2] + parts[4] + "000000000")[:9]
		if nanos, err := strconv.ParseInt(parts[1]+parts[3]+fraction, 10, 64); err == nil {
			t := time.Unix(0, nanos).UTC()
			return t, p.checkUnix(text, t)
		}
	}
	for i, layout := range layouts {
		if t, ok := p.try(layout, text); ok {
			p.recent = i
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("the time %q has an unknown format or zone: set file.TimeLayout or file.TimeZone", text)
}

// checkUnix refuses a number such as 2026013114, which is more likely an hour in January 2026 than a Unix time in 2034.
// Unix times up to tomorrow are plausible, so current timestamps will still be accepted in 2034.
func (p *timeParser) checkUnix(text string, t time.Time) error {
	const dateAndHour = "2006010215"
	if time.Until(t) < 24*time.Hour || slices.Contains(p.own, "unix") {
		return nil
	}
	if date, ok := p.try(dateAndHour, text); ok && date.Year() >= 1900 && date.Year() < 2100 {
		return fmt.Errorf(`the time %q could be a date with an hour, or a Unix time: set file.TimeLayout to %q or "unix"`, text, dateAndHour)
	}
	return nil
}

func (p *timeParser) try(layout, text string) (t time.Time, ok bool) {
	t, err := time.ParseInLocation(layout, text, p.zone)
	if err != nil {
		return t, false
	}
	if strings.Contains(layout, "MST") && !strings.Contains(layout, "07") {
		// Package time silently treats an abbreviation as UTC if p.zone doesn't define it.
		name, _ := t.Zone()
		return t, t.Location() == p.zone || name == "UTC" || name == "GMT"
	}
	return t, true
}
