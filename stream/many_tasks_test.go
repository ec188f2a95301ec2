package stream_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// From 16 tasks up, snapshots are incremental. This app has 16, and runs in one process and then in two.
func TestOrderIsExactWithIncrementalSnapshots(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	c := newCluster(t)
	in := c.topic("in", 8)
	out := c.topic("out", 1)
	top := topology.New()
	top.From(topology.NewTopic(in, serde.String, serde.String)).
		GroupBy("first", func(value string) string { return value[:1] }).
		Reduce("history", func(history, value string) string { return history + value }).
		To(topology.NewTopic(out, serde.String, serde.String))
	p := must(top.Build())(t)
	results := c.reader(out)

	want := map[string]string{}
	got := map[string]string{}
	var sent int64
	for range 2 {
		// Rare commits let the tasks upstream publish their records in another order than they were written in.
		app := c.start(p, func(cfg *stream.Config) { cfg.CommitInterval = 200 * time.Millisecond })
		await.True(t, "tasks in the new process", func() bool { return len(ranTasks(app)) > 0 })
		for range 3 {
			for range 20 {
				sent++
				value := fmt.Sprintf("%c%d ", 'a'+sent%3, sent)
				want[value[:1]] += value
				// One write at a time, so that no record arrives after its turn.
				c.produce(in, plan.Record{Timestamp: sent, Key: fmt.Append(nil, sent), Value: []byte(value)})
			}
			results.until("the complete histories", func(r plan.Record) bool {
				got[string(r.Key)] = string(r.Value)
				if !strings.HasPrefix(want[string(r.Key)], string(r.Value)) {
					t.Fatalf("the history is %q, want a prefix of %q", r.Value, want[string(r.Key)])
				}
				return maps.Equal(got, want)
			})
		}
	}
}
