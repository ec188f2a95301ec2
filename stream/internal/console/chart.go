package console

import (
	"fmt"
	"math"
	"strings"
	"time"
)

// point is a value at a time, in milliseconds since the Unix epoch.
type point struct {
	Time  int64   `json:"time"`
	Value float64 `json:"value"`
}

// chart is the argument of the template "plot".
type chart struct {
	// Line holds the points of an SVG polyline in a 100x100 viewBox. It is empty if there are fewer than two points.
	Line        string
	Top, Middle float64
	// Unit is appended to each number, and includes any leading space.
	Unit              string
	From, To, Summary string
}

func newChart(points []point) chart { return chartIn("", points) }

// newDurationChart plots durations given in milliseconds, choosing a unit that suits the largest value.
func newDurationChart(points []point) chart {
	unit := " s"
	ms := 1e3
	for _, p := range points {
		switch {
		case p.Value >= 10*864e5:
			unit, ms = " days", 864e5
		case p.Value >= 10*36e5 && ms < 36e5:
			unit, ms = " h", 36e5
		case p.Value >= 10*6e4 && ms < 6e4:
			unit, ms = " min", 6e4
		}
	}
	scaled := make([]point, len(points))
	for i, p := range points {
		scaled[i] = point{p.Time, p.Value / ms}
	}
	return chartIn(unit, scaled)
}

func chartIn(unit string, points []point) chart {
	if len(points) < 2 {
		return chart{}
	}
	first := points[0]
	last := points[len(points)-1]
	highest := 0.0
	for _, p := range points {
		highest = max(highest, p.Value)
	}
	step := math.Pow(10, math.Floor(math.Log10(max(highest/2, 10))))
	middle := (math.Floor(highest/2/step) + 1) * step
	var line strings.Builder
	for _, p := range points {
		fmt.Fprintf(&line, "%.2f,%.1f ", 100*float64(p.Time-first.Time)/float64(max(1, last.Time-first.Time)), 100-50*p.Value/middle)
	}
	clock := func(p point) string { return time.UnixMilli(p.Time).UTC().Format(time.TimeOnly) }
	return chart{line.String(), 2 * middle, middle, unit, clock(first), clock(last),
		fmt.Sprintf("From %s to %s in %s, at most %s", rate(first.Value)+unit, rate(last.Value)+unit, duration(last.Time-first.Time), rate(highest)+unit)}
}
