package rules

import (
	"encoding/json"
	"math"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/thirdparty"
	"github.com/leatlog/leat/topology/rollup"
)

// TestWithOpenTelemetry compares the results with the observations that a program has passed to the SDK for Python. The process is
// killed twice meanwhile.
func TestWithOpenTelemetry(t *testing.T) {
	python := thirdparty.Python(t)
	b := brokertest.Start(t)
	process := startRollup(t, "the process", b.Addr(), `wait: {grace: 1s}
rules: [{name: r, match: '{job="shop"}', by: [], every: 1s, outputs: increase}]`)
	await.True(t, "the rollup has begun before the SDK's first window", func() bool {
		return process.send(rollup.Sample{Labels: rollup.NewLabels("clock", nil), Time: time.Now().Add(-time.Minute)}) == nil
	})
	sdk := exec.CommandContext(t.Context(), python, "testdata/otel.py", "http://"+process.address+"/v1/metrics")
	sdk.Stderr = t.Output()
	out, err := sdk.StdoutPipe()
	must(t, err)
	must(t, sdk.Start())
	// by the end of the window
	observed := map[int64][]float64{}
	end := int64(0)
	for exports, n := json.NewDecoder(out), 0; exports.More(); n++ {
		var export struct {
			Time     int64
			Observed []float64
		}
		must(t, exports.Decode(&export))
		window := (export.Time + 999) / 1000 * 1000
		observed[window] = append(observed[window], export.Observed...)
		if n == 30 || n == 70 {
			process.Kill()
			process.start()
		} else if n == 115 { // the later exports close the windows until here
			end = window
		}
	}
	must(t, sdk.Wait())
	const orders, duration = "r:shop_orders_total:increase1s{}", "r:shop_duration_seconds:increase1s{}"
	var results map[string][]rollup.Sample
	await.True(t, "the windows have closed", func() bool {
		results = resultsOf(t, b.Addr())
		closed := func(s rollup.Sample) bool { return s.Time.UnixMilli() > end }
		return slices.ContainsFunc(results[orders], closed) && slices.ContainsFunc(results[duration], closed)
	})
	got, want := valuesOf(results, end), map[result]value{}
	for _, s := range results[duration] { // every window has a result, also those in which the SDK has waited for the process
		window := s.Time.UnixMilli()
		values := observed[window]
		delete(observed, window)
		h := value{"count": float64(len(values))}
		base := math.Exp2(math.Exp2(-float64(s.Histogram.Schema)))
		for _, v := range values {
			h["sum"] += v
			h[boundKey(math.Pow(base, math.Ceil(math.Log(v)/math.Log(base))))]++
		}
		if window <= end {
			want[result{orders, window}] = value{"": float64(len(values))}
			want[result{duration, window}] = h
		}
	}
	for window := range observed {
		if window <= end {
			t.Errorf("the window until %v has no result", time.UnixMilli(window))
		}
	}
	compare(t, got, want)
}

func TestOpenTelemetrySDKsNeedOnlyTheirEndpoint(t *testing.T) {
	python := thirdparty.Python(t)
	r := start(t, "receive: {listen: ADDRESS}\nwait: {grace: 100ms, silence: 1s}\nrules: {name: r, match: '{__name__=~\".+\"}', by: [], every: 1s, outputs: total}")
	for _, sdk := range []*exec.Cmd{exec.Command("go", "run", "-C", "testdata/otel", "."), exec.Command(python, "testdata/otel_defaults.py")} {
		sdk.Env = append(os.Environ(), "OTEL_EXPORTER_OTLP_ENDPOINT=http://"+r.address)
		if out, err := sdk.CombinedOutput(); err != nil || strings.Contains(string(out), "ailed") {
			t.Fatalf("%v: %v\n%s", sdk, err, out)
		}
	}
	await.True(t, "all counters have a result", func() bool {
		_ = r.send(rollup.Sample{Labels: rollup.NewLabels("clock", nil), Time: time.Now()}) // it closes the windows
		results := resultsOf(t, r.bootstrap)
		return !slices.ContainsFunc([]string{"go_grpc", "go_http", "python_grpc", "python_http"}, func(name string) bool {
			return !slices.ContainsFunc(results["r:"+name+"_total:total1s{}"], func(s rollup.Sample) bool { return s.Value == 7 })
		})
	})
}
