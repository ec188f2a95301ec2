package exact

import (
	"fmt"
	"regexp"
	"time"
)

// ClockText returns a time of day such as "09:30:00.5". It can have 24 hours or more.
func ClockText(d time.Duration) string {
	return fmt.Sprintf("%02d:%s", d/time.Hour, time.Time{}.Add(d).Format("04:05.999999999"))
}

// ForRFC3339 returns the same instant in a zone that RFC 3339 can express. Old zones have seconds in their offset, such as +00:53:28 for
// Berlin before 1893, and so for the zero time in Berlin. Go's text leaves them out, and then stands for another instant.
func ForRFC3339(at time.Time) time.Time {
	if _, offset := at.Zone(); offset%60 != 0 {
		return at.UTC()
	}
	return at
}

var clockSyntax = regexp.MustCompile(`^(\d+):([0-5]\d)(?::([0-5]\d(?:\.\d{1,9})?))?Z?$`)

// ParseClock returns the time since midnight for a text such as "09:30" or "09:30:00.5".
func ParseClock(text string) (time.Duration, bool) {
	parts := clockSyntax.FindStringSubmatch(text)
	if parts == nil {
		return 0, false
	}
	d, err := time.ParseDuration(parts[1] + "h" + parts[2] + "m0" + parts[3] + "s")
	return d, err == nil
}
