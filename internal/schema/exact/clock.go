package exact

import (
	"fmt"
	"regexp"
	"time"
)

// ClockText formats d as a time of day, such as "09:30:00.5". The hour may be 24 or more.
func ClockText(d time.Duration) string {
	return fmt.Sprintf("%02d:%s", d/time.Hour, time.Time{}.Add(d).Format("04:05.999999999"))
}

// ForRFC3339 returns the same instant in a zone that RFC 3339 can express. Historical zone offsets can include
// seconds: before 1893, and therefore at Go's zero time, Berlin was at +00:53:28. Go's formatting drops those
// seconds, which changes the instant.
func ForRFC3339(at time.Time) time.Time {
	if _, offset := at.Zone(); offset%60 != 0 {
		return at.UTC()
	}
	return at
}

var clockSyntax = regexp.MustCompile(`^(\d+):([0-5]\d)(?::([0-5]\d(?:\.\d{1,9})?))?Z?$`)

// ParseClock parses a time of day such as "09:30" or "09:30:00.5" into the time since midnight.
func ParseClock(text string) (time.Duration, bool) {
	parts := clockSyntax.FindStringSubmatch(text)
	if parts == nil {
		return 0, false
	}
	d, err := time.ParseDuration(parts[1] + "h" + parts[2] + "m0" + parts[3] + "s")
	return d, err == nil
}
