package progressmeter

import (
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/health/monitor"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/upstream"
	"github.com/leatlog/leat/stream/internal/process/poller"
	"github.com/leatlog/leat/stream/internal/process/wiring"
	"github.com/leatlog/leat/stream/internal/topics"
	"github.com/leatlog/leat/stream/internal/topics/topicwatch"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newMeter returns the meter of an app without tasks.
func newMeter(t *testing.T, c *client.Client, log zerolog.Logger) *Meter {
	watcher, err := monitor.New(monitor.Config{App: "app", Log: log})
	check(t, err)
	reads := poller.New(c, "app", time.Now)
	t.Cleanup(reads.Close)
	set := topics.NewSet(topics.Config{App: "app", Plan: &plan.Physical{}})
	set.ReplaceLayout(&assign.Layout{})
	return New(wiring.Base{App: "app", Client: c, Monitor: watcher, Poller: reads, Topics: set, Watcher: topicwatch.New(topicwatch.Config{}), Now: time.Now})
}

// Kafka confirms a commit before it shows the offsets. If the commit moves only a watermark, no probe would ever notice it.
func TestProbesDoNotHideACommitThatBecomesVisibleLate(t *testing.T) {
	c, err := client.New(client.Config{Bootstrap: []string{brokertest.Start(t, brokertest.InMemoryDisk()).Addr()}})
	check(t, err)
	t.Cleanup(c.Close)
	check(t, c.CreateTopics(t.Context(), client.NewTopic{Name: "t", Partitions: 1, Replication: 1}))
	m := &loop{Meter: newMeter(t, c, zerolog.Nop()), pace: &progress.Pace{Inputs: []string{"t"}}, series: &plantopic.Series{}}
	m.upstream = upstream.NewWatcher(upstream.Config{Plan: &plan.Physical{}, Now: time.Now})
	m.reads = taskReads{layout: m.cfg.Topics.Layout(), topics: []string{"t"}}
	measure := func() bool { return m.measure(t.Context(), m.last != nil) != nil } // probes whenever the meter allows it
	p := client.Partition{Topic: "t"}
	commit := checkpoint.Commit{Checkpoint: checkpoint.Initial()}
	commit.Checkpoint.Task.Commits = 1

	await.True(t, "a snapshot directly after the announcement", func() bool {
		announced := time.Now()
		m.Announce(p, commit)
		return measure() && m.readAt.Sub(announced) < commitVisibleWithin
	})
	offset, err := plantopic.EncodeOffset(commit)
	check(t, err)
	check(t, c.CommitOffsets(t.Context(), "app", map[client.Partition]client.Offset{p: offset}))
	await.True(t, "the next snapshot", measure)
	if got := m.last.Topics["t"][0].Checkpoint.Task.Commits; got != 1 {
		t.Errorf("the snapshot shows commit %d, want 1", got)
	}
}
