package console

import (
	"cmp"
	"context"
	"math"
	"net/url"
	"slices"
	"strconv"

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
	if len(a.facts.Answering()) == 0 {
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

// Chart plots a series of results, which can have any magnitude or sign, on a scale that includes zero. The summary is the
// last value.
func (resultsData) Chart(points []point) chart {
	points = points[max(0, len(points)-rollupinfo.ShownPoints):]
	if len(points) == 0 {
		return chart{}
	}
	low := min(0, slices.MinFunc(points, func(a, b point) int { return cmp.Compare(a.Value, b.Value) }).Value)
	high := highestOf(points)
	step := 1.0
	if half := high/2 - low/2; half > 1e-300 {
		step = math.Pow(10, math.Floor(math.Log10(half)))
	}
	// Work in units of step to avoid overflow.
	bottom := math.Floor(low / step)
	height := 2 * max(1, math.Ceil((high/step-bottom)/2))
	c := plot(points, func(value float64) float64 { return (value/step - bottom) / height })
	c.Scale = [3]string{valueText((bottom + height) * step), valueText((bottom + height/2) * step), valueText(bottom * step)}
	c.Summary = valueText(points[len(points)-1].Value)
	return c
}

// valueText formats a value, as in "-1,204" or "0.00125".
func valueText(value float64) string {
	if size := math.Abs(value); size >= 1000 && size < 1e12 {
		return humanize.Comma(int64(math.Round(value)))
	}
	return strconv.FormatFloat(value, 'g', 4, 64)
}
