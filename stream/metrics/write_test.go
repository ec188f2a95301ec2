package metrics

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/topology/rollup"
)

var deltaRules = []rollup.Rule{{Name: "r", Match: "hits", By: []string{"job"}, Every: []time.Duration{time.Minute}, As: "{output}",
	Outputs: []rollup.Output{rollup.Count, rollup.Sum, rollup.Min, rollup.Max, rollup.Increase, rollup.Rate, rollup.Total}}}

// idle lets seconds pass, with samples that no rule selects.
func (r *rig) idle(seconds int) {
	for range seconds / 5 {
		r.now = r.now.Add(5 * time.Second)
		r.mayFail = false
		must(r.t, r.receivers[0].Write(r.t.Context(), sample("clock", r.now.UnixMilli(), 0)))
	}
}

// wantDeltaResults compares the results of the current window with the values that it should have received.
func (r *rig) wantDeltaResults(values []float64) {
	r.t.Helper()
	end := r.now.Truncate(time.Minute).Add(time.Minute)
	r.idle(180)
	r.Commit()
	sum := 0.0
	for _, v := range values {
		sum += v
	}
	want := map[string]float64{"count": float64(len(values)), "sum": sum, "min": slices.Min(values), "max": slices.Max(values), "increase": sum, "rate": sum / 60, "total": sum}
	got := map[string]float64{}
	for _, result := range r.Output(resultsTopic).Read() {
		if s := result.Value; s.Time.Equal(end) {
			got[s.Labels.Name()] = s.Value
		}
	}
	if !maps.EqualFunc(got, want, func(a, b float64) bool { return math.Abs(a-b) < 1e-6 }) {
		r.t.Errorf("got %v, want %v", got, want)
	}
}

// The calls are equal or out of order, and have more deltas than a series remembers.
func TestWrittenDeltasAddUp(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	r := newRig(t, random, 2, 2, deltaRules)
	r.idle(600 + 10)
	var values []float64
	for call := range 200 {
		hit := sample("hits", r.now.UnixMilli()-random.Int64N(3), float64(1+call%2))
		hit.Delta = true
		hits := slices.Repeat([]rollup.Sample{hit}, 50)
		if call == 199 {
			hits = slices.Repeat(hits, 60)
		}
		must(t, r.receivers[random.IntN(2)].Write(t.Context(), hits...))
		values = append(values, slices.Repeat([]float64{hit.Value}, len(hits))...)
		if call%20 == 0 {
			r.Commit()
			r.Restart()
		}
	}
	r.wantDeltaResults(values)
}

func TestRetriedWriteCountsOnce(t *testing.T) {
	r := newRig(t, rand.New(rand.NewPCG(1, 2)), 2, 1, deltaRules)
	r.idle(600 + 10)
	hit := sample("hits", r.now.UnixMilli(), 1)
	hit.Delta = true
	for range 300 {
		for r.mayFail = true; r.receivers[0].Write(t.Context(), hit, hit) != nil; {
			r.Commit()
			r.Restart()
		}
	}
	for _, record := range r.delayed {
		r.append(record)
	}
	if r.Dropped("r-series", "duplicate") == 0 {
		t.Error("no failed call was stored")
	}
	r.wantDeltaResults(slices.Repeat([]float64{1}, 600))
}

func TestOTLPDeltasInOneMillisecondCountOnce(t *testing.T) {
	r := newRig(t, rand.New(rand.NewPCG(1, 2)), 2, 2, deltaRules)
	r.idle(600 + 10)
	var values []float64
	point := func(start, end, value int64) string {
		values = append(values, float64(value))
		return fmt.Sprintf(`{"startTimeUnixNano": "%d", "timeUnixNano": "%d", "asInt": %d}`, r.now.UnixNano()+start, r.now.UnixNano()+end, value)
	}
	send := func(points ...string) {
		body := `{"resourceMetrics": [{"scopeMetrics": [{"metrics": [{"name": "hits", "sum": {"aggregationTemporality": 1, "dataPoints": [` +
			strings.Join(points, ",") + `]}}]}]}]}`
		for _, receiver := range r.receivers { // the second one gets a retry
			if answer := post(receiver, otlpPath, []byte(body), "Content-Type", jsonType); answer.Code != http.StatusOK {
				t.Fatal(answer.Body)
			}
			r.Commit()
			r.Restart()
		}
	}
	first := point(0, 5, 1)
	send(first, point(0, 5, 1), point(0, 5, 1))
	send(point(0, 5, 2))
	send(point(1, 5, 1), first) // a collector has combined a new point with one that was resent
	send(point(0, 4, 1))
	for request := range int64(2) {
		var points []string
		for i := range int64(1500) {
			end := 10 + 1500*request + i
			points = append(points, point(end-1, end, 1))
		}
		slices.Reverse(points)
		send(points...)
	}
	r.wantDeltaResults(values)
}

func TestWriteRefusesWhatWouldBeDropped(t *testing.T) {
	r, to := newReceiver(t, Config{MaxRequestBytes: 1000})
	err := r.Write(t.Context(), sample("x", 2, 1), sample("y", 2, 1), sample("x", 2, 1), sample("x", 1, 1), sample("x", 3, 1))
	if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "(2 of 5)") || !strings.Contains(err.Error(), "set Delta") {
		t.Errorf("got %v", err)
	}
	to.want(t, "x{} 2 1", "x{} 3 1", "y{} 2 1")

	hit := sample("hits", 4, 1)
	hit.Delta = true
	if err := r.Write(t.Context(), slices.Repeat([]rollup.Sample{hit}, 1000)...); !errors.Is(err, errTooLarge) {
		t.Errorf("got %v", err)
	}
	to.want(t)
}
