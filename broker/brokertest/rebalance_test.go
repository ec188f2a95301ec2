package brokertest_test

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// With auto.partition.rebalance.enable a broker that joins gets its share of the replicas
// and of the leaders, while a producer goes on.
func TestNewBrokerGetsReplicasByItself(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	rebalance := []brokertest.Option{
		brokertest.Set("auto.partition.rebalance.enable", "true"), brokertest.Set("partition.imbalance.check.interval.seconds", "1"),
		brokertest.Set("partition.rebalance.max.concurrent", "2"), brokertest.Set("leader.imbalance.check.interval.seconds", "1"),
		brokertest.Set("broker.heartbeat.interval.ms", "250"), // also for the new broker
	}
	c := brokertest.StartCluster(t, 2, rebalance...)
	newTopic(t, "orders", 6, 2, minInSync(1), c.Addrs()...)
	client, err := kgo.NewClient(kgo.AlwaysRetryEOF(), kgo.SeedBrokers(c.Addrs()...), kgo.DefaultProduceTopic("orders"),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	produced := 0
	produce := func() {
		t.Helper()
		for range 12 {
			if err := client.ProduceSync(clusterContext(t), kgo.StringRecord(fmt.Sprint(produced))).FirstErr(); err != nil {
				t.Fatal(err)
			}
			produced++
		}
	}
	produce()
	joined := brokertest.Start(t, append(rebalance, brokertest.Configure(func(b *broker.Config) {
		b.Gossip = brokertest.FreeAddress(t)
		b.Join = []string{c.Node(0).Running().GossipAddr()}
	}))...)
	shown := metadataAt(t, joined.Addr())
	await.True(t, "four replicas and two leaders on each broker", func() bool {
		produce()
		topics := shown("orders")
		if topics == nil || len(topics[0].Partitions) != 6 || !allInSync(topics[0].Partitions, 2) {
			return false
		}
		replicas, leaders := map[int32]int{}, map[int32]int{}
		for _, p := range topics[0].Partitions {
			leaders[p.Leader]++
			for _, id := range p.Replicas {
				replicas[id]++
			}
		}
		for _, b := range []*brokertest.Broker{c.Node(0), c.Node(1), joined} {
			if id := b.Running().NodeID(); replicas[id] != 4 || leaders[id] != 2 {
				return false
			}
		}
		return true
	})
	produce()
	got := valuesOf(t, []string{joined.Addr()}, "orders", kgo.ReadUncommitted(), produced)
	seen := map[string]bool{}
	for _, v := range got {
		seen[v] = true
	}
	if len(got) != produced || len(seen) != produced {
		t.Errorf("%d records, %d different ones, of %d", len(got), len(seen), produced)
	}
}
