package stream_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/admin"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// After a rescale, a new task reads the unread records of its keys from the old partition. A query with a position in that partition
// must wait for the store of the new task, which gets its writes only after the offsets are committed.
func TestQueryWaitsForInheritedRecords(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := newCluster(t)
	key := "k"
	for client.PartitionOf([]byte(key), 2) != 1 {
		key += "k"
	}
	in := c.topic("in", 1)
	top := topology.New()
	armed := make(chan struct{})
	table := top.From(topology.NewTopic(in, serde.String, serde.String)).Filter(func(v string) bool {
		if v == "new" {
			<-armed
		}
		return true
	}).ToTable("table")
	built, err := top.Build()
	must(err)
	config := stream.Config{AppID: c.prefix + "app", Bootstrap: []string{c.addr}}
	oneWorker := func(cfg *stream.Config) { cfg.Workers = 1 }

	c.produce(in, plan.Record{Timestamp: 1, Key: []byte(key), Value: []byte("old")})
	app := c.start(built, oneWorker)
	app.reach(stream.Running)
	must(app.Await(t.Context(), stream.Position{Topic: in, Offset: 1}))
	app.stop()
	must(app.wait())
	c.produce(in, plan.Record{Timestamp: 2, Key: []byte(key), Value: []byte("new")})
	_, err = admin.Rescale(t.Context(), built, config, admin.RescaleOptions{Partitions: 2, AddToInputs: true})
	must(err)

	app = c.start(built, oneWorker)
	held, release := context.WithCancel(t.Context())
	defer release()
	reached := make(chan struct{})
	heir := client.Partition{Topic: in, Partition: 1}
	reach := sync.OnceFunc(func() { close(reached) })
	hold := func(step string) {
		if step != "before store apply" {
			return
		}
		committed, err := c.client.CommittedOffsets(held, config.AppID, nil)
		saved, decodeErr := checkpoint.Decode(committed[heir].Metadata)
		must(decodeErr)
		if err == nil && committed[client.Partition{Topic: in}].Offset == 2 && !saved.Input.Split.Inherits(1) {
			reach()
			<-held.Done()
		}
	}
	app.atStep.Store(&hold)
	close(armed)
	select {
	case <-reached:
	case <-time.After(await.Timeout):
		t.Fatal("the tasks have not committed the record")
	}
	after := stream.After(stream.Position{Topic: in, Offset: 2})
	brief, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if value, _, err := app.Table(table).Get(brief, key, after); err == nil && value != "new" {
		t.Errorf("before the store has the commit, got %q", value)
	}
	release()
	if value, _, err := app.Table(table).Get(t.Context(), key, after); value != "new" || err != nil {
		t.Errorf("got %q, %v", value, err)
	}
}
