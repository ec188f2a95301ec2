package worker_test

import (
	"context"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/engine/assign"
	"github.com/leatlog/leat/internal/engine/memcluster"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/worker"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// If the changelog of the table were ahead of that of the count, a repeated lookup could miss its row, and never be counted.
func TestStoresAreWrittenFromLastToFirst(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	top := topology.New()
	in := top.From(topology.NewTopic("in", serde.String, serde.String))
	rows := in.ToTable("rows")
	rows.Stream().JoinTable(rows, func(v, _ string) string { return v }).GroupByKey().Count("counts").To(topology.NewTopic("out", serde.String, serde.Int64))
	compiled, err := top.Build()
	must(err)
	p := plan.Open(compiled)
	layout, err := assign.NewLayout(p, "app", map[string]int32{"in": 1, "out": 1})
	must(err)
	cluster, backend := memcluster.New(p, "app", layout, layout.Partitions), memory.New()
	host := cluster.NewHost(&worker.Config{
		App: "app", Plan: p, Now: func() time.Time { return time.Unix(1e9, 0) }, Topics: cluster, Observer: worker.Unobserved{},
		CommitInterval: time.Hour, TransactionTimeout: time.Hour, CheckpointInterval: time.Hour,
		Backend: func(state.Spec) state.Backend { return backend }, CacheBytes: func() int { return 1 << 20 },
	})
	var written [][3]int // before each request
	host.Fault = func(string) error {
		count := func(topic string) int { return len(cluster.Log[topic][0]) }
		written = append(written, [3]int{count("out"), count("app-counts-changelog"), count("app-rows-changelog")})
		return nil
	}
	host.Open(layout.Tasks)
	cluster.Append(client.Partition{Topic: "in"}, plan.Record{Key: []byte("a"), Value: []byte("1")})
	must(host.Run())
	must(host.Commit(context.Background()))
	if want := [4][3]int{{0, 0, 0}, {1, 0, 0}, {1, 1, 0}, {1, 1, 1}}; len(written) < 4 || [4][3]int(written) != want {
		t.Errorf("the output, the counts and the rows have grown as %v, want %v", written, want)
	}
}
