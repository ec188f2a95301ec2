package brokertest_test

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantOutdated(t *testing.T, b *brokertest.Broker, reason string) {
	t.Helper()
	if err := b.TryStart(); err == nil || !strings.Contains(err.Error(), reason) || !strings.Contains(err.Error(), "--rejoin") {
		t.Fatalf("start: %v, want %q and the way out", err, reason)
	}
}

func awaitReplicas(t *testing.T, addr, topic string) {
	t.Helper()
	shown := metadataAt(t, addr)
	await.True(t, "three replicas in sync", func() bool {
		topics := shown(topic)
		return topics != nil && allInSync(topics[0].Partitions, 3)
	})
}

// quickProducer returns a client that finds new leaders at once.
func quickProducer(t *testing.T, addrs []string, topic string, opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.AlwaysRetryEOF(), kgo.SeedBrokers(addrs...), kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(20*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }))...)
	noError(t, err)
	t.Cleanup(c.Close)
	return c
}

func TestOutdatedDirectoryRejoins(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	// Each case begins with node 2 stopped. It ends with a copy from that time as the directory.
	for name, test := range map[string]struct {
		meanwhile func(c *brokertest.Cluster, work func())
		reason    string
	}{
		"old copy": {func(c *brokertest.Cluster, work func()) { work() }, "old copy"},
		// The new leader of the metadata log does not know what the node had acknowledged.
		"old copy after an election": {func(c *brokertest.Cluster, work func()) { work(); c.Restart(0, 1) }, "has seen a later state"},
		"replaced":                   {func(c *brokertest.Cluster, work func()) { c.Wipe(2); work() }, "replaced it with another directory"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := brokertest.StartCluster(t, 3)
			newTopic(t, "orders", 1, 3, minInSync(2), c.Addrs()...)
			client := &steady{t: t, addrs: c.Addrs(), topic: "orders", client: quickProducer(t, c.Addrs(), "orders")}
			client.produce()
			node := c.Node(2)
			old := t.TempDir()
			node.Config().NodeID = node.Running().NodeID()
			node.Stop()
			noError(t, os.CopyFS(old, os.DirFS(node.Config().DataDir)))
			test.meanwhile(c, func() {
				c.Restart(2)
				await.True(t, "the node votes", node.Running().Voter)
				client.produce()
				node.Stop()
			})

			node.Config().DataDir = old
			if err := node.TryStart(); err == nil { // the node that knows better was not the first that it met
				await.True(t, "the node fails", func() bool { return node.Running().Err() != nil })
				node.Stop()
			}
			wantOutdated(t, node, test.reason)
			noError(t, node.Config().Set("rejoin.enable", "true"))
			c.Restart(2)
			await.True(t, "the new member votes", node.Running().Voter)
			awaitReplicas(t, node.Addr(), "orders")
			c.Node(0).Stop() // now the quorum and min.insync.replicas need the new member
			client.produce()
			client.addrs = c.Addrs()[1:]
			client.check()
		})
	}
}

func TestDirectoryOfAnotherClusterIsExplained(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	ours, theirs := brokertest.StartCluster(t, 1), brokertest.StartCluster(t, 2)
	theirs.Node(0).Kill()
	theirs.Node(1).Kill()
	ctx, stop := context.WithTimeout(t.Context(), await.Timeout)
	defer stop()
	logger := zerolog.New(nil).Level(zerolog.WarnLevel).Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, message string) {
		if strings.Contains(message, ours.Node(0).ClusterID()) && strings.Contains(message, "new member") {
			stop()
		}
	}))
	config := *theirs.Node(1).Config()
	config.Join = []string{ours.Node(0).Running().GossipAddr()}
	config.Logger = logger
	_, err := broker.Start(ctx, config)
	if ctx.Err() != context.Canceled {
		t.Fatalf("no warning names the other cluster: %v", err)
	}
}
