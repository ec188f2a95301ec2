package stream_test

import (
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
)

// A join waits for the results of a window. One partition has passed the window, and the other one is quiet but not idle yet.
func TestDrainDoesNotWaitForOpenWindows(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	clicks, in, out := c.topic("clicks", 2), c.topic("in", 1), c.topic("out", 1)
	p := planOf(t, func(from func(string) texts) {
		seconds := from(clicks).Repartition("by-page", topology.Partitions(1)).GroupByKey().Window(topology.Tumbling(time.Second))
		counts := seconds.Count("counts", topology.OnWindowClose()).Stream().Map(func(k topology.WindowedKey[string], n int64) (string, int64) { return k.Key, n })
		rows := counts.Repartition("closed", topology.Partitions(1)).ToTable("rows")
		from(in).Repartition("spread").LeftJoinTable(rows, func(v string, _ int64, _ bool) string { return v }).To(textTopic(out))
	})
	c.produce(clicks, plan.Record{Timestamp: 1, Key: []byte("0"), Value: []byte("v")}, plan.Record{Timestamp: 9000, Key: []byte("0"), Value: []byte("v")})
	app := c.start(p, func(cfg *stream.Config) { cfg.IdleTimeout, cfg.OrderDelay = time.Hour, time.Hour })
	c.produce(in, plan.Record{Timestamp: 5000, Key: []byte("0"), Value: []byte("joined")})
	c.awaitOffset(in, 1)
	await.True(t, "the app commits the clicks", func() bool {
		committed, _ := c.client.CommittedSoFar(t.Context(), c.prefix+"app", nil)
		return committed[client.Partition{Topic: clicks}].Offset+committed[client.Partition{Topic: clicks, Partition: 1}].Offset == 2
	})
	app.stopped()
	c.drain(p)
	c.reader(out).until("the result", func(r plan.Record) bool { return string(r.Value) == "joined" })
}

func TestDeployKeepsResultsOfOpenWindows(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	in := c.topic("in", 1)
	count := func(opts ...topology.WindowOption) *topology.Plan {
		return planOf(t, func(from func(string) texts) {
			counted := from(in).Filter(func(v string) bool { return v == "v" })
			counted.GroupByKey().Window(topology.Tumbling(time.Second)).Count("counts", opts...)
		})
	}
	onClose, onUpdate, want := count(topology.OnWindowClose()), count(), []string{"counts"}
	app := c.start(onClose, nil)
	app.reach(stream.Running)
	if got := c.losses(onUpdate, "the app is running"); !slices.Equal(got, want) {
		t.Errorf("while the app runs, the plan is refused for %q", got)
	}
	c.produce(in, keyed(0, 1)...)
	c.awaitOffset(in, 1)
	app.stopped()
	if got := c.losses(onUpdate, "unfinished records wait"); !slices.Equal(got, want) {
		t.Errorf("with an open window, the plan is refused for %q", got)
	}

	c.produce(in, plan.Record{Timestamp: 5000, Key: []byte("0"), Value: []byte("closes the window")})
	app = c.start(onClose, nil)
	c.awaitOffset(in, 2)
	app.stopped()
	c.start(onUpdate, nil).reach(stream.Running)
}
