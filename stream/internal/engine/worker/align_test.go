package worker_test

import (
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/testenv/memcluster"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// commitSizes notes the most records that one commit of a single task has covered.
type commitSizes struct {
	worker.Unobserved
	committed, largest uint64
}

func (c *commitSizes) Committed(tasks []*worker.Task, _ map[client.Partition]checkpoint.Commit, _ time.Duration) {
	records := tasks[0].Operators.Records()
	c.largest = max(c.largest, records-c.committed)
	c.committed = records
}

// largestCommitInBacklog runs a task that writes a repartition topic on a slow cluster. The task processes ten records per
// commit interval, and its share of the lead is 40.
func largestCommitInBacklog(t *testing.T, isOrdered bool) uint64 {
	builder := topology.New()
	words := builder.From(topology.NewTopic("in", serde.String, serde.String)).SelectKey(func(v string) string { return v }).Repartition("by-word")
	if isOrdered {
		words = words.InOrder()
	}
	words.To(topology.NewTopic("out", serde.String, serde.String))
	compiled, err := builder.Build()
	if err != nil {
		t.Fatal(err)
	}
	p := plan.Open(compiled)
	layout, err := assign.NewLayout(p, "app", map[string]int32{"in": 1, "out": 1})
	if err != nil {
		t.Fatal(err)
	}

	now := time.Unix(1e9, 0)
	var sizes commitSizes
	cluster := memcluster.New(p, "app", layout, layout.Partitions)
	cluster.Backlog = true
	host := cluster.NewHost(&worker.Config{
		App: "app", Plan: p, ExactlyOnce: true, Now: func() time.Time { return now }, Topics: cluster, Observer: &sizes,
		CommitInterval: 100 * time.Millisecond, TransactionTimeout: 10 * time.Second, CheckpointInterval: time.Minute,
		UncommittedBytes: 1 << 20, CacheBytes: func() int { return 1 << 20 }, Alignment: &worker.Alignment{Lead: 40},
	})
	host.Fault = func(request string) error {
		if request == "flush" {
			now = now.Add(60 * time.Millisecond)
		}
		return nil
	}
	host.Open(layout.Tasks[:1])
	for range 300 {
		now = now.Add(10 * time.Millisecond)
		cluster.Append(client.Partition{Topic: "in"}, plan.Record{Value: []byte("word")})
		if err := host.Run(); err != nil {
			t.Fatal(err)
		}
	}
	return sizes.largest
}

func TestBacklogPostponesCommitsLessIfASorterWaitsForThem(t *testing.T) {
	if records := largestCommitInBacklog(t, false); records < 80 {
		t.Errorf("without a sorter, commits have at most %d records, want them postponed for longer", records)
	}
	if records := largestCommitInBacklog(t, true); records < 20 || records > 30 {
		t.Errorf("with a sorter, commits have up to %d records, want half the lead and at most one more interval", records)
	}
}
