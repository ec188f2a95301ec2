package stream_test

import (
	"fmt"
	"maps"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Lag includes partitions without a committed offset, even while the task is stuck in a user function.
func TestLagOfAStuckApp(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c := newCluster(t)
	in := c.topic("lines", 3)
	c.produce(in, lines("w%d", 30)...)
	stuck := make(chan struct{})
	top := topology.New()
	top.From(topology.NewTopic(in, serde.String, serde.String)).Peek(func(string) { <-stuck }).To(topology.NewTopic(c.topic("out", 1), serde.String, serde.String))
	registry := prometheus.NewRegistry()
	app := c.start(must(top.Build())(t), func(cfg *stream.Config) { cfg.Metrics = registry })
	lag := func(want float64) {
		t.Helper()
		eventually(t, func() error {
			partitions := 0
			for _, family := range must(registry.Gather())(t) {
				if family.GetName() == "leat_stream_lag_records" {
					partitions = len(family.Metric)
				}
			}
			if got := sums(t, registry)["leat_stream_lag_records"]; got != want || partitions != 3 {
				return fmt.Errorf("the lag of %d partitions is %v, want %v of 3", partitions, got, want)
			}
			return nil
		})
	}
	lag(30)
	close(stuck)
	lag(0)
	app.stopped()
}

// With StartLatest an app begins where the topic ended at its first start. Partitions that are added
// later are read from their start.
func TestBeginsAt(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in := c.topic("lines", 2)
	c.produce(in, lines("w%d", 30)...)
	top := topology.New()
	top.From(topology.NewTopic(in, serde.String, serde.String), topology.StartLatest()).To(topology.NewTopic(c.topic("out", 1), serde.String, serde.String))
	app := c.start(must(top.Build())(t), nil)
	app.reach(stream.Running)
	app.stopped()
	if err := c.client.AddPartitions(t.Context(), 3, in); err != nil {
		t.Fatal(err)
	}
	partitions := []client.Partition{{Topic: in}, {Topic: in, Partition: 1}, {Topic: in, Partition: 2}}
	ends := must(c.client.ListOffsets(t.Context(), partitions, client.LatestOffset, false))(t)
	c.produce(in, lines("w%d", 30)...)
	if got := must(plantopic.BeginsAt(t.Context(), c.client, c.prefix+"app", partitions))(t); !maps.Equal(got, ends) {
		t.Errorf("the app begins at %v, want %v", got, ends)
	}
	for p, offset := range must(plantopic.BeginsAt(t.Context(), c.client, c.prefix+"other", partitions))(t) {
		if offset != 0 {
			t.Errorf("an app that was never started begins at offset %d of %v", offset, p)
		}
	}
}
