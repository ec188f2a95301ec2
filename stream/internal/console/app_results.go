package console

import (
	"context"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/leatlog/leat/internal/plan/rollupinfo"
	"github.com/leatlog/leat/stream/internal/health/status"
)

type resultsData struct {
	appHead
	Problems []problem `json:"problems"`
	rollupinfo.Results
	Mistake string `json:"-"`
}

func resultsPage(ctx context.Context, r *request, a *app) (any, error) {
	if len(a.answering()) == 0 {
		return nil, errNoProcess
	}
	d := resultsData{appHead: a.appHead, Problems: a.gaps()}
	parts, err := askAll[rollupinfo.Results](ctx, r, a, status.ResultsPath, url.Values{"match": {r.FormValue("match")}})
	for _, part := range parts {
		d.Add(&part)
	}
	d.Mistake, err = r.mistake(err)
	return d, err
}

// Selector returns the PromQL selector for the given metric name.
func (resultsData) Selector(name string) string { return selectorOf(name) }

func selectorOf(metric string) string {
	if plainName.MatchString(metric) {
		return metric
	}
	return "{" + strconv.Quote(metric) + "}"
}

// resultChart is a line chart of rollup results, which can have any magnitude or sign. Scale holds the top, middle
// and bottom axis labels.
type resultChart struct {
	Line, From, To, Last string
	Scale                [3]string
}

// Chart plots a series on a scale that includes zero. If there are no points, Line is empty.
func (resultsData) Chart(points []rollupinfo.ResultPoint) (c resultChart) {
	points = points[max(0, len(points)-rollupinfo.ShownPoints):]
	if len(points) == 0 {
		return c
	}
	first := points[0]
	last := points[len(points)-1]
	low := 0.0
	high := 0.0
	for _, p := range points {
		low, high = min(low, p.Value), max(high, p.Value)
	}
	step := 1.0
	if half := high/2 - low/2; half > 1e-300 {
		step = math.Pow(10, math.Floor(math.Log10(half)))
	}
	// Work in units of step to avoid overflow.
	bottom := math.Floor(low / step)
	height := 2 * max(1, math.Ceil((high/step-bottom)/2))
	var line strings.Builder
	for _, p := range points {
		fmt.Fprintf(&line, "%.2f,%.1f ", 100*float64(p.Time-first.Time)/float64(max(1, last.Time-first.Time)), 100-100*(p.Value/step-bottom)/height)
	}
	if len(points) == 1 {
		fmt.Fprintf(&line, "100,%.1f", 100-100*(last.Value/step-bottom)/height)
	}
	layout := time.TimeOnly
	if last.Time-first.Time >= 12*time.Hour.Milliseconds() {
		layout = "Jan 2 15:04"
	}
	return resultChart{line.String(), time.UnixMilli(first.Time).UTC().Format(layout), time.UnixMilli(last.Time).UTC().Format(layout), valueText(last.Value),
		[3]string{valueText((bottom + height) * step), valueText((bottom + height/2) * step), valueText(bottom * step)}}
}

// valueText formats a value, as in "-1,204" or "0.00125".
func valueText(value float64) string {
	if size := math.Abs(value); size >= 1000 && size < 1e12 {
		return humanize.Comma(int64(math.Round(value)))
	}
	return strconv.FormatFloat(value, 'g', 4, 64)
}
