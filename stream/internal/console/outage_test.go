package console

import (
	"fmt"
	"net"
	"testing"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// Without a controller the metadata still lists the dead brokers. One of them refuses connections, and the other hangs.
func TestPagesWithoutAController(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	cluster := brokertest.StartCluster(t, 3, brokertest.InMemoryDisk())
	f := fixtureWith(t, cluster.Addrs(), func(c *Console) { c.partTimeout = defaultPartTimeout })
	f.topic("orders", 3)
	f.until("/", "No problems found")
	controller := cluster.Controller()
	survivor := cluster.Node((controller + 2) % 3).Running().NodeID()
	var group string
	for i := range 5 {
		f.commit(fmt.Sprint("readers-", i), "orders", 0, 0, 0)
		described, err := f.client.DescribeGroup(t.Context(), fmt.Sprint("readers-", i))
		must(t, err)
		if described.Coordinator == survivor {
			group = described.Group
		}
	}

	cluster.Node(controller).Kill()
	cluster.Node((controller + 1) % 3).Kill()
	hung, err := net.Listen("tcp", cluster.Node(controller).Addr())
	must(t, err)
	defer hung.Close()
	f.until("/", "The cluster has no controller")
	f.until("/api/groups/"+group, `"committed"`)
	f.until("/", "whose leader does not answer")
	f.until("/cluster", "No replicas are moving")
	f.until("/topics", "orders")
	f.until("/api/topics/orders", "has no leader that answers")
	f.until("/topics/orders/partitions", "Unavailable")
	f.until("/topics/orders/config", "retention.ms")
	f.until("/groups", group)
	f.until("/groups/"+group, "There is no leader for")
	f.until("/apps", "could not load all groups")

	must(t, hung.Close())
	cluster.Restart()
	f.until("/", "No problems found")
}
