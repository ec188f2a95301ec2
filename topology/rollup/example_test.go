package rollup_test

import (
	"fmt"
	"time"

	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
)

// This topology computes each job's request rate per minute and per hour, and writes the results to a topic as JSON. Use a
// receiver from package stream/metrics to fill the topic "samples".
func Example() {
	config := rollup.Config{Rules: []rollup.Rule{{
		Name:    "job",
		Match:   `http_requests_total{env="prod"}`,
		By:      []string{"job"},
		Every:   []time.Duration{time.Minute, time.Hour},
		Outputs: []rollup.Output{rollup.Rate},
	}}}
	rates := topology.NewTopic("rates", serde.String, serde.JSON[rollup.Sample]())

	t := topology.New()
	rollup.Aggregate(t.From(rollup.NewTopic("samples")), "rollups", config).To(rates)
	_, err := t.Build()
	fmt.Println(err)
	// Output: <nil>
}
