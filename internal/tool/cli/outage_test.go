package cli

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// newOutageCluster returns a cluster in which every broker leads a partition of the topic single and coordinates a group.
func newOutageCluster(t *testing.T, offsetReplicas int) (r *replicated, groupOn map[int32]string) {
	r = newReplicated(t, 3, brokertest.Set("offsets.topic.replication.factor", fmt.Sprint(offsetReplicas)))
	r.run("", "topic", "create", "single", "--partitions", "3", "--replication-factor", "1")
	c, err := client.New(client.Config{Bootstrap: r.cluster.Addrs()})
	noError(t, err)
	defer c.Close()
	offsets := map[client.Partition]client.Offset{}
	for i := range int32(3) {
		offsets[client.Partition{Topic: "single", Partition: i}] = client.Offset{LeaderEpoch: -1}
	}
	groupOn = map[int32]string{}
	for i := range 5 {
		name := fmt.Sprint("readers-", i)
		waitUntil(t, "a commit", func() bool { return c.CommitOffsets(t.Context(), name, offsets) == nil })
		group, err := c.DescribeGroup(t.Context(), name)
		noError(t, err)
		groupOn[group.Coordinator] = name
	}
	return r, groupOn
}

// wantOutputs runs commands at the same time. Each must succeed, print its text, and end before its timeout.
func (l *leat) wantOutputs(outputs map[string]string) {
	const timeout = 20 * time.Second
	var commands sync.WaitGroup
	for line, want := range outputs {
		commands.Go(func() {
			began := time.Now()
			out, err := l.try(l.t.Context(), "", append(strings.Fields(line), "--timeout", timeout.String())...)
			if took := time.Since(began); err != nil || !strings.Contains(out, want) || took > timeout {
				l.t.Errorf("leat %s took %v and returned %v; want %q in\n%s", line, took, err, want, out)
			}
		})
	}
	commands.Wait()
}

func TestInspectionWithOfflinePartitions(t *testing.T) {
	t.Parallel()
	r, groupOn := newOutageCluster(t, 1)
	r.cluster.Node(0).Stop()
	waitUntil(t, "the broker is down", func() bool { return strings.Contains(r.run("", "cluster", "brokers"), "is down") })
	r.wantOutputs(map[string]string{
		"cluster brokers":                     "Topics: __consumer_offsets, single",
		"topic describe single":               "1 of 3 partitions are unavailable",
		"group list":                          "groups may be missing",
		"group describe " + groupOn[r.ids[1]]: "unknown in partitions that are unavailable",
		"txn describe --topic single":         "some partitions are unknown",
		"app list":                            "apps may be missing",
	})
	r.refused("is unavailable", "group", "describe", groupOn[r.ids[0]])
}

// Without a controller the metadata still lists the dead brokers. One of them refuses connections, and the other hangs.
func TestInspectionWithoutAController(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	r, groupOn := newOutageCluster(t, 3)
	controller := r.cluster.Controller()
	survivor := r.ids[(controller+2)%3]
	r.cluster.Node(controller).Kill()
	r.cluster.Node((controller + 1) % 3).Kill()
	hung, err := net.Listen("tcp", r.cluster.Node(controller).Addr())
	noError(t, err)
	defer hung.Close()
	r.wantOutputs(map[string]string{
		"cluster brokers":                          "The cluster has no controller",
		"cluster brokers --json":                   `"state": "unreachable"`,
		"cluster quorum describe":                  "no leader, epoch",
		"cluster quorum describe --json":           `"role": "voter"`,
		"cluster features describe":                "metadata.version",
		"cluster moves":                            "COPIED",
		"topic list":                               "single",
		"topic describe single":                    "2 of 3 partitions are unavailable",
		"config get topic single":                  "retention.ms",
		"config get brokers":                       "SETTING",
		fmt.Sprint("config get broker ", survivor): "num.partitions",
		"group list":                               groupOn[survivor],
		"group describe " + groupOn[survivor]:      "COMMITTED",
		"txn list":                                 "transactional ids may be missing",
		"txn describe --topic single":              "some partitions are unknown",
		"app list":                                 "apps may be missing",
		"user list":                                "USER",
		"quota list":                               "may be incomplete",
	})

	// No transaction has run, so the coordinators' topic is missing. The broker says so, and doesn't let the request time out.
	noError(t, hung.Close())
	r.refused("coordinator is not available", "txn", "describe", "billing")
}

// Only the coordinator of the app's group survives.
func TestAppInspectionWithoutAController(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	r := newReplicated(t, 3)
	r.run("a\nb\n", "produce", "orders")
	stop := r.runApp("shop", "orders")
	waitUntil(t, "the app has caught up", func() bool {
		app := r.describeApp("shop")
		return len(app.Sources) > 0 && app.Lag == 0
	})
	stop()
	c, err := client.New(client.Config{Bootstrap: r.cluster.Addrs()})
	noError(t, err)
	defer c.Close()
	group, err := c.DescribeGroup(t.Context(), "shop")
	noError(t, err)
	for i, id := range r.ids {
		if id != group.Coordinator {
			r.cluster.Node(i).Kill()
		}
	}
	r.wantOutputs(map[string]string{"app list": "\nshop ", "app describe shop": "app shop, stopped"})
}
