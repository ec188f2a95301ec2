package replay

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan"
)

// earliest and latest lie before and after all event times. Window sizes can be added to them without overflow.
const earliest, latest int64 = math.MinInt64 / 4, math.MaxInt64 / 4

// Range is the half-open range [From, To) of event time, in milliseconds since the Unix epoch.
type Range struct{ From, To int64 }

// ParseRange parses FROM..TO. Each side is a date, a time with or without a zone, or a duration before now. The default zone is
// UTC. FROM can be "start" and TO can be "end", and these two words can be left out.
func ParseRange(text string, now time.Time) (Range, error) {
	from, to, found := strings.Cut(text, "..")
	if !found {
		return Range{}, errors.New("write two times as FROM..TO, such as 2026-03-01..2026-03-02, 24h..1h or start..end")
	}
	r := Range{earliest, latest}
	var err error
	if from != "" && from != "start" {
		r.From, err = parseTime(from, now)
	}
	if to != "" && to != "end" && err == nil {
		r.To, err = parseTime(to, now)
	}
	if err == nil && r.From >= r.To {
		err = fmt.Errorf("the range %v is empty: FROM must be before TO", r)
	}
	return r, err
}

func parseTime(text string, now time.Time) (int64, error) {
	if ago, err := time.ParseDuration(text); err == nil {
		return now.Add(-ago.Abs()).UnixMilli(), nil
	}
	for _, layout := range []string{time.DateOnly, "2006-01-02T15:04", "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", time.RFC3339} {
		if t, err := time.Parse(layout, text); err == nil {
			return t.UnixMilli(), nil
		}
	}
	return 0, fmt.Errorf("invalid time %q: write it like 2026-03-01, 2026-03-01T12:00, 2026-03-01T12:00:00+01:00 or 36h", text)
}

// String returns the range as [ParseRange] reads it.
func (r Range) String() string {
	from, to := "start", "end"
	if r.From > earliest {
		from = plan.TimeText(r.From)
	}
	if r.To < latest {
		to = plan.TimeText(r.To)
	}
	return from + ".." + to
}
