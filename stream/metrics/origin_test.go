package metrics

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/topology/rollup"
)

func TestFirstValuesOfOldProcesses(t *testing.T) {
	rule := rollup.Rule{Name: "r", Match: `{job="api"}`, By: []string{}, Every: []time.Duration{time.Minute}, Outputs: []rollup.Output{rollup.Total}, As: "{metric}"}
	r := newRig(t, rand.New(rand.NewPCG(1, 2)), 3, 1, []rollup.Rule{rule})
	type counter struct {
		name, attribute string
		value           int
	}
	export := func(started time.Time, counters ...counter) {
		var metrics []string
		for _, c := range counters {
			metrics = append(metrics, fmt.Sprintf(`{"name": %q, "sum": {"aggregationTemporality": 2, "isMonotonic": true, "dataPoints": [{"startTimeUnixNano": "%d",
				"timeUnixNano": "%d", "asInt": %d, "attributes": [{"key": "a", "value": {"stringValue": %q}}]}]}}`, c.name, started.UnixNano(), r.now.UnixNano(), c.value, c.attribute))
		}
		post(r.receivers[0], otlpPath, fmt.Appendf(nil, `{"resourceMetrics": [{"resource": {"attributes": [{"key": "service.name", "value": {"stringValue": "api"}}]},
			"scopeMetrics": [{"metrics": [%s]}]}]}`, strings.Join(metrics, ",")), "Content-Type", jsonType)
	}
	for minute := range 30 {
		r.now = noon.Add(time.Duration(minute)*time.Minute + 5*time.Second)
		old := []counter{{"requests", "200", 1000}}
		young := []counter{{"relabeled", "before", 1000}}
		if minute >= 20 {
			old = append(old, counter{"requests", "500", 3}, counter{"errors", "", 5}, counter{"unfiltered", "", 1e6})
			young = []counter{{"relabeled", "after", 1000}}
		}
		export(noon.Add(-24*time.Hour), old...)
		if minute >= 2 {
			export(noon.Add(90*time.Second), young...)
		}
	}
	r.Commit()
	got := map[string]float64{}
	for _, result := range r.Output(resultsTopic).Read() {
		got[result.Value.Labels.Name()] = result.Value.Value
	}
	if want := map[string]float64{"requests_total": 3, "errors_total": 5, "unfiltered_total": 0, "relabeled_total": 1000}; !maps.Equal(got, want) {
		t.Errorf("the totals are %v, want %v", got, want)
	}
}

// A process that is older than the rollup gets the first requests for two routes.
func TestFirstValueOfAHistogramCountsAsAWhole(t *testing.T) {
	rule := rollup.Rule{Name: "r", Match: `{route!=""}`, Every: []time.Duration{time.Minute}, Outputs: []rollup.Output{rollup.Total}}
	r := newRig(t, rand.New(rand.NewPCG(1, 2)), 3, 1, []rollup.Rule{rule})
	histogram := func(route string, fast, slow int) string {
		return fmt.Sprintf(`{"startTimeUnixNano": "%d", "timeUnixNano": "%d", "count": %d, "sum": %d, "bucketCounts": [%d, %d], "explicitBounds": [1],
			"attributes": [{"key": "route", "value": {"stringValue": %q}}]}`,
			noon.Add(-24*time.Hour).UnixNano(), r.now.UnixNano(), fast+slow, 500*slow, fast, slow, route)
	}
	for minute := range 8 {
		r.now = noon.Add(time.Duration(minute)*time.Minute + 5*time.Second)
		points := []string{histogram("known", 1, 1)}
		if minute >= 3 {
			points = append(points, histogram("busy", 90, 210), histogram("quiet", 2, 1))
		}
		post(r.receivers[0], otlpPath, fmt.Appendf(nil, `{"resourceMetrics": [{"scopeMetrics": [{"metrics": [{"name": "wait",
			"histogram": {"aggregationTemporality": 2, "dataPoints": [%s]}}]}]}]}`, strings.Join(points, ",")), "Content-Type", jsonType)
	}
	r.Commit()
	got := map[string]float64{}
	for _, result := range r.Output(resultsTopic).Read() {
		if s := result.Value; s.Value != 0 {
			got[s.Labels.Get("route")+" "+strings.Split(s.Labels.Name(), ":")[1]+s.Labels.Get("le")] = s.Value
		}
	}
	want := map[string]float64{"quiet wait_bucket1": 2, "quiet wait_bucket+Inf": 3, "quiet wait_count": 3, "quiet wait_sum": 500}
	if !maps.Equal(got, want) {
		t.Errorf("the totals that have grown are %v, want %v", got, want)
	}
}
