package brokertest_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// crashedCluster writes several segments to three replicas of the topic orders, and kills all nodes. It returns the
// node that was the leader.
func crashedCluster(t *testing.T, opts ...brokertest.Option) (c *brokertest.Cluster, client *steady, leader int) {
	t.Helper()
	// Without a checkpoint of the high watermark, only a comparison of the replicas can show a loss.
	c = brokertest.StartCluster(t, 3, append(opts, brokertest.Set("replica.high.watermark.checkpoint.interval.ms", "3600000"),
		brokertest.Dir(t.TempDir()))...)
	config := minInSync(2)
	config["segment.bytes"] = new("1048576")
	newTopic(t, "orders", 1, 3, config, c.Addrs()...)
	client = &steady{t: t, addrs: c.Addrs(), topic: "orders", client: quickProducer(t, c.Addrs(), "orders", kgo.ProducerBatchCompression(kgo.NoCompression()))}
	for range 20 {
		client.produce()
	}
	leader = electPreferred(t, c) // on a busy machine, a session may have expired and moved the leader
	// The leader dies last. Otherwise the two other nodes might have time to fence it and elect a new leader.
	var followers sync.WaitGroup
	for i := range c.Size() {
		c.Node(i).Config().NodeID = c.Node(i).Running().NodeID()
		if i != leader {
			followers.Go(c.Node(i).Kill)
		}
	}
	followers.Wait()
	c.Node(leader).Kill()
	return c, client, leader
}

// electPreferred makes the first replica of the topic orders its leader, and returns that node.
func electPreferred(t *testing.T, c *brokertest.Cluster) (node int) {
	t.Helper()
	a := admin(t, c.Addrs()...)
	var p kadm.PartitionDetail
	await.True(t, "the first replica to lead", func() bool {
		_, _ = a.ElectLeaders(clusterContext(t), kadm.ElectPreferredReplica, kadm.TopicsSet{"orders": {0: {}}})
		topics, _ := a.ListTopics(clusterContext(t), "orders")
		p = topics["orders"].Partitions[0]
		return len(p.Replicas) > 0 && p.Leader == p.Replicas[0]
	})
	for c.Node(node).Running().NodeID() != p.Leader {
		node++
	}
	return node
}

// filesOf returns the files of a node that match a pattern, sorted by name.
func filesOf(t *testing.T, node *brokertest.Broker, pattern string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(node.Config().DataDir, pattern))
	if len(files) == 0 {
		t.Fatalf("no files match %s: %v", pattern, err)
	}
	return files
}

// After a crash of all nodes, the former leader found its last segment empty. It led again, and the two intact
// replicas truncated their logs.
func TestReplicaThatLostAFileDoesNotShortenTheOthers(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	last := func(files []string) string { return files[len(files)-1] }
	for name, lose := range map[string]func(segments []string) error{
		"last segment empty":    func(s []string) error { return os.Truncate(last(s), 0) },
		"last segment cut":      func(s []string) error { return os.Truncate(last(s), 20_000) },
		"last segment missing":  func(s []string) error { return os.Remove(last(s)) },
		"first segment missing": func(s []string) error { return os.Remove(s[0]) },
		"first segment empty":   func(s []string) error { return os.Truncate(s[0], 0) },
		"first segment and its list missing": func(s []string) error {
			return errors.Join(os.Remove(s[0]), os.Remove(filepath.Join(filepath.Dir(s[0]), "segments-checkpoint")))
		},
		"partition missing": func(s []string) error { return os.RemoveAll(filepath.Dir(s[0])) },
	} {
		t.Run(name, func(t *testing.T) {
			if name != "last segment empty" {
				slow.Test(t)
			}
			t.Parallel()
			c, client, leader := crashedCluster(t)
			noError(t, lose(filesOf(t, c.Node(leader), "orders-0/*.log")))
			for _, journal := range filesOf(t, c.Node(leader), "journal.*") { // it could restore the newest records
				noError(t, os.Remove(journal))
			}
			c.Restart()
			awaitReplicas(t, c.Node(leader).Addr(), "orders")
			client.produce()
			client.check()

			// The damaged replica has everything again, and can serve it.
			electPreferred(t, c)
			client.check()
		})
	}
}

func TestReplicasLeadAfterTheRecoveryTimeoutWithAnAlert(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	c, client, absent := crashedCluster(t, brokertest.Set("unclean.recovery.timeout.ms", "500"),
		brokertest.Configure(func(c *broker.Config) { c.Admin = "127.0.0.1:0" }))
	c.Restart((absent+1)%3, (absent+2)%3)
	client.addrs = slices.Delete(c.Addrs(), absent, absent+1)
	client.produce()
	client.check()
	counted := func(node int) bool {
		_, metrics := get(t, "http://"+c.Node(node).Running().AdminAddr()+"/metrics")
		return strings.Contains(metrics, "\nleat_unclean_elections_total 1\n")
	}
	if !counted((absent+1)%3) && !counted((absent+2)%3) { // the controller may have changed since the election
		t.Error("the election is not counted as unclean")
	}
}

func TestNodeThatLostRaftStateMustRejoin(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	for name, test := range map[string]struct {
		files  string
		reason string
	}{
		"vote": {"quorum/quorum-state", "its last vote is missing"},
		"log":  {"quorum/__cluster_metadata-0/*", "its metadata log has"},
		"end":  {"quorum/metadata-log-end", "is missing or damaged"},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "log" {
				slow.Test(t)
			}
			t.Parallel()
			c, client, damaged := crashedCluster(t)
			node := c.Node(damaged)
			for _, file := range filesOf(t, node, test.files) {
				noError(t, os.Remove(file))
			}
			c.Restart((damaged+1)%3, (damaged+2)%3)
			wantOutdated(t, node, test.reason)
			noError(t, node.Config().Set("rejoin.enable", "true"))
			c.Restart(damaged)
			await.True(t, "the new member votes", node.Running().Voter)
			client.produce()
			client.check()
		})
	}
}
