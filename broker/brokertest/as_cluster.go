package brokertest

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
)

// nodesVariable names the environment variable that makes Start run a cluster.
const nodesVariable = "LEAT_TEST_NODES"

// nodesOfTests returns the number of nodes that Start must start.
func nodesOfTests(t testing.TB) int {
	t.Helper()
	text := os.Getenv(nodesVariable)
	if text == "" {
		return 1
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("brokertest: %s=%q: must be a number of nodes, at least 1", nodesVariable, text)
	}
	return n
}

// isAlone reports whether the options leave all cluster-related settings at their defaults.
func (b *Broker) isAlone() bool {
	c := &b.config
	return c.NodeID == 0 && c.Gossip == "" && len(c.Join) == 0 && c.Internal == "" && c.Listener == nil &&
		c.BootstrapExpect == 0 && len(c.Roles) == 0
}

// startAsCluster starts n nodes and returns a Broker that stands for all of them.
func startAsCluster(t testing.TB, n int, opts []Option) *Broker {
	t.Helper()
	all := append(slices.Clone(opts), func(o *options) { o.memoryNetwork = false })
	c := StartCluster(t, n, all...)
	return &Broker{t: t, config: c.nodes[0].config, all: c}
}

// dial connects to the node with this address. It bypasses a proxy in front of the node.
func (c *Cluster) dial(ctx context.Context, address string) (net.Conn, error) {
	for _, b := range c.nodes {
		if b.Addr() == address {
			return b.Dial(ctx, "tcp", address)
		}
	}
	return nil, fmt.Errorf("brokertest: no node of the cluster has the address %s", address)
}

// killAll kills all nodes at once.
func (c *Cluster) killAll() {
	var all sync.WaitGroup
	for _, b := range c.nodes {
		all.Go(b.Kill)
	}
	all.Wait()
}

// cutAll simulates a power failure of all nodes at once.
func (c *Cluster) cutAll(seed uint64) {
	c.t.Helper()
	c.killAll()
	for i, b := range c.nodes {
		b.PowerCut(seed + uint64(i)<<32)
	}
}
