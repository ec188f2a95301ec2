package plan_test

import (
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/leatlog/leat/internal/plan"
)

func TestCalendarOnUnusualDays(t *testing.T) {
	for _, c := range []struct {
		what, zone, start string
		hours             float64
	}{
		{"spring", "Europe/Berlin", "2026-03-29T00:00:00+01:00", 23},
		{"autumn", "Europe/Berlin", "2026-10-25T00:00:00+02:00", 25},
		{"half an hour", "Australia/Lord_Howe", "2024-10-06T00:00:00+10:30", 23.5},
		{"no midnight", "America/Sao_Paulo", "2018-11-04T01:00:00-02:00", 23},
		{"two midnights", "America/Havana", "2024-11-03T00:00:00-04:00", 25},
		{"back to the day before", "America/St_Johns", "2006-10-29T00:00:00-02:30", 25},
		{"before a skipped day", "Pacific/Apia", "2011-12-29T00:00:00-10:00", 24},
		{"end of a distant leap year", "Europe/Berlin", "2040-12-31T00:00:00+01:00", 24},
		{"first day", "Europe/Berlin", "1970-01-01T00:00:00Z", 23},
	} {
		zone, err := time.LoadLocation(c.zone)
		if err != nil {
			t.Fatal(err)
		}
		start, err := time.Parse(time.RFC3339, c.start)
		if err != nil {
			t.Fatal(err)
		}
		days := plan.Calendar{Unit: plan.Days, Zone: zone}
		end := start.Add(time.Duration(c.hours * float64(time.Hour)))
		for _, at := range []time.Time{start, start.Add(30 * time.Minute), end.Add(-time.Millisecond)} {
			if w := days.Window(at.UnixMilli()); !w.StartTime().Equal(start) || !w.EndTime().Equal(end) {
				t.Errorf("%s: %v is in %v, want %v to %v", c.what, at, w, start, end)
			}
		}
	}
}
