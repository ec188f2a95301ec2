package rollup_test

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/plan/metric"
	"github.com/leatlog/leat/topology/rollup"
)

// This file has the input of the recordings in testdata. It also compiles in the old releases, see testdata/record.go.txt.

const (
	recordedPartitions = 2
	// These are seconds after noon. A request arrives every requestStep.
	requestStep, lastRequest = 5, 2700
	// lateRequest has samples for windows that the old releases have closed.
	lateRequest = 1580
	// A rule is added before the request at editSecond.
	editSecond = 1240
)

// oldState is what an old release had stored after some request.
type oldState struct {
	Second int
	// Collectors and Mergers have the rows of each partition. The mergers haven't processed the last 150 seconds.
	Collectors, Mergers [recordedPartitions]map[string][]byte
	InFlight            [recordedPartitions][][]byte
	// Emitted is the number of results that the mergers had emitted.
	Emitted int
}

// oldRun is a run of an old release over the whole input.
type oldRun struct {
	States  []oldState
	Results []oldResult
}

type oldResult struct {
	Series string
	Time   int64
	// Value is the count of a histogram.
	Value float64
	Stale bool
}

func allResults(r *rig) (all []oldResult) {
	for _, record := range r.Output(results).Read() {
		s := record.Value
		if s.Histogram != nil {
			s.Value = s.Histogram.Count
		}
		all = append(all, oldResult{record.Key, s.Time.UnixMilli(), s.Value, s.Stale})
	}
	return all
}

// recordedConfig returns the rules at some seconds after noon.
func recordedConfig(second int) rollup.Config {
	job := []string{"job"}
	every := []time.Duration{time.Minute, 5 * time.Minute, 20 * time.Minute}
	growth := []rollup.Output{rollup.Total, rollup.Increase}
	gauges := []rollup.Output{rollup.Sum, rollup.Count, rollup.Min, rollup.Max, rollup.Last, rollup.Series}
	config := rollup.Config{Rules: []rollup.Rule{
		{Name: "growth", Match: `{__name__=~"steady|uneven|latency|hits"}`, By: job, Every: every, Outputs: growth},
		{Name: "rates", Match: "steady", By: job, Every: every[:2], Outputs: []rollup.Output{rollup.Rate}},
		{Name: "gauges", Match: "uneven", By: job, Every: every, Outputs: gauges, Quantiles: []float64{0.5}},
		{Name: "slow", Match: "uneven", By: []string{}, Every: every[1:], Outputs: gauges},
		{Name: "odd", Match: "odd", By: job, Every: every[:1], Outputs: growth[:1]},
	}}
	if second >= editSecond {
		config.Rules = append(config.Rules, rollup.Rule{Name: "added", Match: "uneven", By: job, Every: every[1:2], Outputs: gauges})
	}
	return config
}

// recordedRequest returns the samples that arrive some seconds after noon. Each series has one every 15 seconds.
func recordedRequest(second int) (points []metric.Point) {
	add := func(series string, at int, value float64) *metric.Point {
		points = append(points, point(series, float64(at), value))
		return &points[len(points)-1]
	}
	for pod := second / requestStep % 3; pod < 150; pod += 3 { // more than a page in each partition
		add(fmt.Sprintf("steady,job=j%d,pod=%d", pod%2, pod), second, float64(second*(pod%4)))
	}
	if second%15 == 0 {
		for pod := range 4 {
			add(fmt.Sprintf("uneven,job=restarts,pod=%d", pod), second, float64((second+100*pod)%410)/8)
			count := float64(second / 15 * (pod + 1))
			add(fmt.Sprintf("latency,job=a,pod=%d", pod), second, 0).Histogram =
				&metric.Histogram{Count: count + 1, Sum: count, Positive: []metric.Bucket{{Index: int32(pod), Count: count + 1}}}
			add(fmt.Sprintf("hits,job=a,pod=%d", pod), second, float64(second%7)).Delta = true
		}
		add("uneven,job=lags", second-45, float64(second%97))
		if second < 1500 {
			add("uneven,job=ends", second, float64(second%89))
		} else if second == 1500 {
			add("uneven,job=ends", second, stale)
		}
		add("odd,job=late,pod=0", second, float64(second))
		if second < 60 || second > 1500 { // the old releases forget this group in between
			add(fmt.Sprintf("odd,job=pauses,run=%t", second < 60), second, float64(second))
		}
	}
	if second == lateRequest {
		add("odd,job=late,pod=1", second-200, 1)
		add("odd,job=late,pod=1", second-185, 8)
		add("odd,job=late,pod=1", second-170, stale)
	}
	return points
}
