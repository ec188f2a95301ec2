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
