package poller_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/process/poller"
)

// start creates topics with one partition and one replica, and returns a poller as a running app has it.
func start(t *testing.T, addresses []string, topics ...string) *poller.Poller {
	c, err := client.New(client.Config{Bootstrap: addresses})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.Outlast()
	for _, name := range topics {
		if err := c.CreateTopics(t.Context(), client.NewTopic{Name: name, Partitions: 1, Replication: 1}); err != nil {
			t.Fatal(err)
		}
	}
	p := poller.New(c, "app", time.Now)
	t.Cleanup(p.Close)
	return p
}

func TestCallersShareReadsAndGetTheirOwnTopics(t *testing.T) {
	topics := []string{"a", "b", "c"}
	p := start(t, []string{brokertest.Start(t, brokertest.InMemoryDisk()).Addr()}, topics...)
	snapshots := make([]*progress.Snapshot, 300)
	var callers sync.WaitGroup
	for i := range snapshots {
		callers.Go(func() {
			topic := topics[i%len(topics)]
			s, err := p.Ends(t.Context(), []string{topic, "missing"})
			snapshots[i] = s
			if err != nil || !s.Exists(topic) || s.Offline(topic) || s.Exists("missing") {
				t.Errorf("the snapshot for topic %s is %+v: %v", topic, s, err)
			}
		})
	}
	callers.Wait()
	reads := map[*progress.Snapshot]bool{}
	for _, s := range snapshots {
		reads[s] = true
	}
	if len(reads) > len(snapshots)/2 {
		t.Errorf("%d callers have caused %d reads", len(snapshots), len(reads))
	}
}

// One read serves all callers, so it must not wait for a partition that only some of them need.
func TestPartitionWithoutLeaderDelaysOnlyItsReaders(t *testing.T) {
	slow.Test(t)
	cluster := brokertest.StartCluster(t, 3, brokertest.InMemoryDisk())
	var names []string
	for i := range 6 {
		names = append(names, fmt.Sprint("topic-", i))
	}
	p := start(t, cluster.Addrs(), names...)
	if _, err := p.Ends(t.Context(), names); err != nil {
		t.Fatal(err)
	}
	victim := (cluster.Controller() + 1) % cluster.Size()
	cluster.Node(victim).Stop()
	var s *progress.Snapshot
	await.True(t, "a snapshot without some ends", func() bool {
		var err error
		s, err = p.Try(t.Context(), plantopic.Query{Ends: names})
		return err == nil && slices.ContainsFunc(names, s.Offline)
	})
	online := slices.DeleteFunc(slices.Clone(names), s.Offline)
	ctx, cancel := context.WithTimeout(t.Context(), await.Timeout)
	defer cancel()
	all := make(chan error, 1)
	go func() {
		s, err := p.Ends(ctx, names)
		if err == nil && slices.ContainsFunc(names, s.Offline) {
			err = errors.New("an end is missing")
		}
		all <- err
	}()
	for range 20 {
		if s, err := p.Ends(ctx, online); err != nil || len(online) == 0 || slices.ContainsFunc(online, s.Offline) {
			t.Fatalf("the snapshot for %v is %+v: %v", online, s, err)
		}
	}
	cluster.Restart(victim)
	if err := <-all; err != nil {
		t.Errorf("after the return of the leader: %v", err)
	}
}
