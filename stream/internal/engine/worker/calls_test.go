package worker_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/testenv/memcluster"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

func TestCallsRunAtTheSpeedOfTheService(t *testing.T) {
	const ms = time.Millisecond
	for name, load := range map[string]callLoad{
		"few keys":              {records: 2000, keys: 5, call: 2 * ms, commit: 120 * ms, limit: 1300 * ms},
		"more keys than slots":  {records: 1600, keys: 1600, call: 2 * ms, commit: 120 * ms, limit: 600 * ms},
		"slow calls":            {records: 100, keys: 1, call: 50 * ms, commit: 120 * ms, limit: 6000 * ms},
		"fast commits":          {records: 400, keys: 1, call: 2 * ms, commit: 10 * ms, limit: 900 * ms},
		"a short burst is seen": {records: 3, keys: 1, call: 2 * ms, commit: 10 * ms, limit: 20 * ms},
	} {
		t.Run(name, load.run)
	}
}

// callLoad is a backlog for MapValuesAsync. All results must be committed within limit, on a simulated clock.
type callLoad struct {
	records, keys       int
	call, commit, limit time.Duration
}

func (l callLoad) run(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	echo := func(_ context.Context, r *topology.Record[string, string]) (string, error) { return r.Value, nil }
	top := topology.New()
	top.From(topology.NewTopic("in", serde.String, serde.String)).
		MapValuesAsync("call", echo).
		To(topology.NewTopic("out", serde.String, serde.String))
	compiled, err := top.Build()
	must(err)
	p := plan.Open(compiled)
	layout, err := assign.NewLayout(p, "app", map[string]int32{"in": 1, "out": 1})
	must(err)
	cluster := memcluster.New(p, "app", layout, layout.Partitions)
	for i := range l.records {
		cluster.Append(client.Partition{Topic: "in"}, plan.Record{Key: []byte(strconv.Itoa(i % l.keys)), Value: []byte("v")})
	}

	now := time.Unix(1e9, 0)
	deadline := now.Add(l.limit)
	backend := memory.New()
	host := cluster.NewHost(&worker.Config{
		App: "app", Plan: p, ExactlyOnce: true, Topics: cluster, Observer: worker.Unobserved{}, UncommittedBytes: 1 << 20,
		CommitInterval: 100 * time.Millisecond, TransactionTimeout: 10 * time.Second, CheckpointInterval: time.Hour,
		Now:        func() time.Time { return now },
		Backend:    func(state.Spec) state.Backend { return backend },
		CacheBytes: func() int { return 1 << 20 },
	})
	host.Fault = func(request string) error {
		if request == "flush" {
			now = now.Add(l.commit)
		}
		return nil
	}
	host.Open(layout.Tasks)
	for len(cluster.Log["out"][0]) < l.records {
		worked, err := host.Step(t.Context())
		must(err)
		if now.After(deadline) {
			t.Fatalf("after %v and %d commits, there are %d results", l.limit, cluster.Commits, len(cluster.Log["out"][0]))
		}
		if !worked {
			now = now.Add(l.call)
			for range host.Calls() {
				host.RunCall(0)
			}
		}
	}
}
