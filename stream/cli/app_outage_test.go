package cli

import (
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// Only the coordinator of the app's group survives.
func TestAppInspectionWithoutAController(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	cluster := brokertest.StartCluster(t, 3, brokertest.Set("broker.heartbeat.interval.ms", "250"))
	l := leatAt(t, strings.Join(cluster.Addrs(), ","))
	await.True(t, "all brokers can take a replica", func() bool {
		_, err := l.Try(t.Context(), "", "topic", "create", "orders", "--partitions", "1", "--replication-factor", "3", "--config", "min.insync.replicas=1")
		return err == nil
	})
	l.Run("a\nb\n", "produce", "orders")
	stop := l.runApp("shop", "orders")
	await.True(t, "the app has caught up", func() bool {
		app := l.describeApp("shop")
		return len(app.Sources) > 0 && app.Lag == 0
	})
	stop()
	c, err := client.New(client.Config{Bootstrap: cluster.Addrs()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	group, err := c.DescribeGroup(t.Context(), "shop")
	if err != nil {
		t.Fatal(err)
	}
	for i := range cluster.Size() {
		if cluster.Node(i).Running().NodeID() != group.Coordinator {
			cluster.Node(i).Kill()
		}
	}
	l.WantOutputs(map[string]string{"app list": "\nshop ", "app describe shop": "app shop, stopped"})
}
