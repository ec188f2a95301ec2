package topicwatch

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/health/monitor"
	"github.com/leatlog/leat/stream/internal/topics"
)

// A process that takes over from another version may not be admitted yet when its first check is due. If nobody reports to
// it, because it sends the reports itself, it must still notice a redrive topic.
func TestChecksContinueIfTheFirstWasSkipped(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := client.New(client.Config{Bootstrap: []string{brokertest.Start(t, brokertest.InMemoryDisk()).Addr()}})
	must(err)
	defer c.Close()
	must(c.CreateTopics(t.Context(), client.NewTopic{Name: "in", Partitions: 1, Replication: -1}))

	redriven := plan.RedriveTopic("app", "in")
	sources := []plan.Source{{Topic: plan.Topic{Name: "in"}}, {Topic: plan.Topic{Name: redriven}, Redrive: true}}
	physical := &plan.Physical{SubTopologies: []plan.SubTopology{{Sources: sources}}}
	ids := topics.NewIDs(c)
	set := topics.NewSet(topics.Config{App: "app", Plan: physical, Client: c, IDs: ids})
	must(set.LayOut(t.Context()))
	m, err := monitor.New(monitor.Config{App: "app", Plan: physical})
	must(err)
	w := New(Config{App: "app", Client: c, Monitor: m, Topics: set, IDs: ids})
	w.Checked = func(map[string]*client.Topic, []*client.Topic) {}
	w.SumChanged = func() {}
	w.StartFrom(map[string]state.LogID{})
	must(c.CreateTopics(t.Context(), client.NewTopic{Name: redriven, Partitions: 1, Replication: -1}))

	var reassigned, wasAsked atomic.Bool
	isAdmitted := func() bool { return wasAsked.Swap(true) }
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	watching.Go(func() { w.Watch(ctx, time.Millisecond, false, func() { reassigned.Store(true) }, isAdmitted) })
	await.True(t, "the process asks for a new assignment", reassigned.Load)
}
