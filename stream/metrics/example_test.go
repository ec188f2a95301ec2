package metrics_test

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
)

// This topology totals a counter by job every minute, and writes the results to Prometheus. A [metrics.Receiver] would
// fill the samples topic.
func Example() {
	config := rollup.Config{Rules: []rollup.Rule{
		{Name: "job", Match: "requests_total", By: []string{"job"}, Every: []time.Duration{time.Minute}, Outputs: []rollup.Output{rollup.Total}},
	}}
	t := topology.New()
	results := rollup.Aggregate(t.From(rollup.NewTopic("samples")), "rules", config)
	results.ToSink("prometheus", metrics.RemoteWrite("http://localhost:9090/api/v1/write"), topology.OnError(topology.Skip()))
	_, err := t.Build()
	fmt.Println(err)
	// Output: <nil>
}

// One server gets both a rollup's results and the samples that pass through.
func ExampleAwaitResults() {
	const url = "http://localhost:9090/api/v1/write"
	config := rollup.Config{Rules: []rollup.Rule{
		{Name: "job", Match: "requests_total", By: []string{"job"}, Every: []time.Duration{time.Minute}, Outputs: []rollup.Output{rollup.Total}},
	}}
	skip := topology.OnError(topology.Skip())
	t := topology.New()
	rollup.Aggregate(t.From(rollup.NewTopic("samples")), "rules", config).ToSink("results", metrics.RemoteWrite(url), skip)
	t.From(rollup.NewTopic("passed")).ToSink("forward", metrics.Forward(url, metrics.AwaitResults(config)), skip)
	_, err := t.Build()
	fmt.Println(err)
	// Output: <nil>
}
