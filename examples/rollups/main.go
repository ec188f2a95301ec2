// Command rollups measures this machine, aggregates the samples by rules, and shows charts of the results. See README.md.
package main

import (
	"context"
	"time"

	"github.com/leatlog/leat/stream/metrics"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/rollup"
	"github.com/leatlog/leat/topology/serde"
)

var (
	samples = rollup.NewTopic("rollups-samples", topology.Partitions(2), topology.Retention(24*time.Hour))
	results = topology.NewTopic("rollups-results", serde.String, serde.JSON[rollup.Sample](), topology.Retention(24*time.Hour))
)

// every lists the window sizes. Each size is computed from the previous one.
var every = []time.Duration{2 * time.Second, 10 * time.Second, time.Minute}

var rules = []rollup.Rule{
	{Name: "mode", Match: `cpu_seconds_total{mode!="idle"}`, By: []string{"mode"}, Every: every, Outputs: []rollup.Output{rollup.Rate}},
	{Name: "host", Match: `network_bytes_total{device!~"lo.*"}`, Without: []string{"device"}, Every: every, Outputs: []rollup.Output{rollup.Rate}},
	{Name: "disks", Match: `disk_bytes_total`, Without: []string{"device"}, Every: every, Outputs: []rollup.Output{rollup.Rate}},
	{Name: "range", Match: `memory_used_bytes`, Every: every, Outputs: []rollup.Output{rollup.Min, rollup.Avg, rollup.Max}},
}

func aggregate() *topology.Topology {
	t := topology.New()
	// All samples come from this program, so windows need not wait long for other senders.
	rollup.Aggregate(t.From(samples), "rules", rollup.Config{Rules: rules, Grace: time.Second, Silence: 5 * time.Second}).To(results)
	return t
}

// measure samples this machine's metrics twice a second.
func measure(ctx context.Context, r *program.Running) error {
	receiver, err := metrics.NewReceiver(r.App.Writer(samples), metrics.Config{Logger: r.Config.Logger})
	if err != nil {
		return err
	}
	initial := map[rollup.Labels]float64{}
	for first, tick := true, time.Tick(500*time.Millisecond); ; first = false {
		readings, err := read(ctx)
		if err != nil && first {
			r.Config.Logger.Warn().Err(err).Msg("some metrics are not available on this machine")
		}
		countFromStart(readings, initial)
		if err := receiver.Write(ctx, readings...); err != nil && ctx.Err() == nil {
			r.Config.Logger.Warn().Err(err).Msg("could not write samples")
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
		}
	}
}

func parts() []program.Part {
	h := &history{series: map[rollup.Labels][]point{}}
	return []program.Part{program.Go(measure), program.Go(h.follow), program.Go(h.show), program.Serve(h.serve)}
}

func main() { program.Main("rollups", aggregate(), parts()...) }
