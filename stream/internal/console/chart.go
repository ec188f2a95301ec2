package console

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan/rollupinfo"
)

// point is a value at a time, in milliseconds since the Unix epoch.
type point = rollupinfo.ResultPoint

// chart is the argument of the template "plot".
type chart struct {
	// Line holds the points of an SVG polyline in a 100x100 viewBox. It is empty if there is nothing to draw.
	Line string
	// Scale holds the top, middle and bottom labels of the vertical axis.
	Scale             [3]string
	From, To, Summary string
}

func newChart(points []point) chart { return chartIn("", points) }

// newDurationChart plots durations given in milliseconds, choosing a unit that suits the largest value.
func newDurationChart(points []point) chart {
	unit := durationUnits[0]
	for _, larger := range durationUnits {
		if highestOf(points) >= 10*larger.ms {
			unit = larger
		}
	}
	scaled := slices.Clone(points)
	for i := range scaled {
		scaled[i].Value /= unit.ms
	}
	return chartIn(" "+unit.name, scaled)
}

// chartIn plots values that aren't negative. unit is appended to each number, and includes any leading space.
func chartIn(unit string, points []point) chart {
	if len(points) < 2 {
		return chart{}
	}
	first := points[0]
	last := points[len(points)-1]
	highest := highestOf(points)
	step := math.Pow(10, math.Floor(math.Log10(max(highest/2, 10))))
	middle := (math.Floor(highest/2/step) + 1) * step
	c := plot(points, func(value float64) float64 { return value / (2 * middle) })
	c.Scale = [3]string{number(2*middle) + unit, number(middle) + unit, "0"}
	c.Summary = fmt.Sprintf("From %s to %s in %s, at most %s", rate(first.Value)+unit, rate(last.Value)+unit, duration(last.Time-first.Time), rate(highest)+unit)
	return c
}

// highestOf returns the largest value, or 0 if none is positive.
func highestOf(points []point) (highest float64) {
	for _, p := range points {
		highest = max(highest, p.Value)
	}
	return highest
}

// plot returns a chart with the line and the time axis for at least one point. level maps a value to its height in the
// chart, from 0 to 1.
func plot(points []point, level func(value float64) float64) chart {
	from := points[0].Time
	to := points[len(points)-1].Time
	var line strings.Builder
	for _, p := range points {
		fmt.Fprintf(&line, "%.2f,%.1f ", 100*float64(p.Time-from)/float64(max(1, to-from)), 100-100*level(p.Value))
	}
	if len(points) == 1 {
		fmt.Fprintf(&line, "100,%.1f", 100-100*level(points[0].Value))
	}
	layout := time.TimeOnly
	if to-from >= 12*time.Hour.Milliseconds() {
		layout = "Jan 2 15:04"
	}
	return chart{Line: line.String(), From: time.UnixMilli(from).UTC().Format(layout), To: time.UnixMilli(to).UTC().Format(layout)}
}
