package metrics_test

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
)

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
