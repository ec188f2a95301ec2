package cli

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// newOutageCluster returns a cluster in which every broker leads a partition of the topic single and coordinates a group.
func newOutageCluster(t *testing.T, offsetReplicas int) (r *replicated, groupOn map[int32]string) {
	r = newReplicated(t, 3, brokertest.Set("offsets.topic.replication.factor", fmt.Sprint(offsetReplicas)))
	r.Run("", "topic", "create", "single", "--partitions", "3", "--replication-factor", "1")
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

func TestInspectionWithOfflinePartitions(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	r, groupOn := newOutageCluster(t, 1)
	r.cluster.Node(0).Stop()
	waitUntil(t, "the broker is down", func() bool { return strings.Contains(r.Run("", "cluster", "brokers"), "is down") })
	r.WantOutputs(map[string]string{
		"cluster brokers":                     "Topics: __consumer_offsets, single",
		"topic describe single":               "1 of 3 partitions are unavailable",
		"group list":                          "groups may be missing",
		"group describe " + groupOn[r.ids[1]]: "unknown in partitions that are unavailable",
		"txn describe --topic single":         "some partitions are unknown",
		"app list":                            "apps may be missing",
	})
	r.Refused("is unavailable", "group", "describe", groupOn[r.ids[0]])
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
	r.WantOutputs(map[string]string{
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
	r.Refused("coordinator is not available", "txn", "describe", "billing")
}
