package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

// Days returns one window per calendar day in a time zone, from midnight to midnight. When daylight saving time
// starts or ends, the window is shorter or longer than 24 hours. To write the results to a topic, use
// [serde.Calendar] for its keys.
//
// All of an app's processes must agree on the time zone, so zone must not be [time.Local].
func Days(zone *time.Location) Windows {
	return calendarWindows(plan.Calendar{Unit: plan.Days, Zone: zone}, 1)
}

// Weeks returns one window per calendar week, starting at midnight on the given weekday. See [Days] for the rules on
// time zones.
func Weeks(zone *time.Location, first time.Weekday) Windows {
	return calendarWindows(plan.Calendar{Unit: plan.Weeks, Zone: zone, First: first}, 7)
}

// Months returns one window per calendar month. See [Days] for the rules on time zones.
func Months(zone *time.Location) Windows {
	return calendarWindows(plan.Calendar{Unit: plan.Months, Zone: zone}, 31)
}

// calendarWindows returns windows that last at most the given number of days. Their nominal size is one day longer,
// to allow for clock changes.
func calendarWindows(c plan.Calendar, days int) Windows {
	w := Tumbling(time.Duration(days+1) * 24 * time.Hour)
	w.calendar = &c
	return w
}

// calendarComplaint returns what is wrong with a calendar, or "".
func calendarComplaint(c *plan.Calendar) string {
	const fix = `use time.UTC or a zone such as time.LoadLocation("Europe/Berlin")`
	switch {
	case c == nil:
	case c.Zone == nil || c.Zone.String() == "":
		return "the time zone is nil or has no name: " + fix
	case c.Zone == time.Local:
		return "the time zone is time.Local, which can differ between the processes of an app: " + fix
	case c.First < time.Sunday || c.First > time.Saturday:
		return fmt.Sprintf("the first day of the week is %d: use a day such as time.Monday", c.First)
	}
	return ""
}
