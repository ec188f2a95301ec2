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

// chart is the argument of the template "chart".
type chart struct {
	// Line contains the points of an SVG polyline in a square of 100 units. It is empty without two points.
	Line              string
	Top, Middle       float64
	From, To, Summary string
}

func newChart(points []point) chart {
	if len(points) < 2 {
		return chart{}
	}
	first, last, highest := points[0], points[len(points)-1], 0.0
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
	return chart{line.String(), 2 * middle, middle, clock(first), clock(last),
		fmt.Sprintf("From %s to %s in %s, at most %s", rate(first.Value), rate(last.Value), duration(last.Time-first.Time), rate(highest))}
}
