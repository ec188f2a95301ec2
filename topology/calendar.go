package topology

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
)

// Days returns one window for each day in a time zone, from midnight to midnight. A day on which the clocks
// change is shorter or longer than 24 hours. Use serde.Calendar for the keys of a topic with the results.
//
// All processes of an app need the same rules for the zone, so zone must not be [time.Local].
func Days(zone *time.Location) Windows {
	return calendarWindows(plan.Calendar{Unit: plan.Days, Zone: zone}, 1)
}

// Weeks is [Days] for weeks that begin on the day first.
func Weeks(zone *time.Location, first time.Weekday) Windows {
	return calendarWindows(plan.Calendar{Unit: plan.Weeks, Zone: zone, First: first}, 7)
}

// Months is [Days] for months.
func Months(zone *time.Location) Windows {
	return calendarWindows(plan.Calendar{Unit: plan.Months, Zone: zone}, 31)
}

// calendarWindows returns windows of at most so many days. Their size has another day for changes of the clocks.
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
