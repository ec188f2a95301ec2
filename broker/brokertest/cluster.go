package brokertest

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/leatlog/leat/broker"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/sealed"
)

// Cluster is a cluster of brokers that runs in a test. It is not safe for concurrent use.
type Cluster struct {
	t     testing.TB
	nodes []*Broker
}

// StartCluster starts an n-node cluster on the loopback interface, waits until every node is serving clients, and
// stops the cluster when the test ends. Each node is both a broker and a controller. If you kill a node, the cluster
// fails over as soon as the node refuses connections.
//
// Options apply to every node. With [Dir], each node uses its own subdirectory, and with [InMemoryDisk], each has its
// own disk. [InMemoryNetwork] is not supported. All nodes vote in the metadata quorum, unless an option sets
// BootstrapExpect.
func StartCluster(t testing.TB, n int, opts ...Option) *Cluster {
	t.Helper()
	c := &Cluster{t: t}
	opts = append([]Option{Set("broker.heartbeat.interval.ms", "250")}, opts...)
	gossip := make([]string, n)
	for i := range gossip {
		gossip[i] = FreeAddress(t)
	}
	for i := range n {
		b := newBroker(t, opts)
		if b.memory {
			t.Fatal("brokertest: a cluster needs a real network: remove InMemoryNetwork")
		}
		switch sealed.Open(&b.config).Disk.(type) {
		case *vfs.Mem:
			sealed.Edit(&b.config).Disk = vfs.NewMem()
		default:
			b.config.DataDir = filepath.Join(b.config.DataDir, fmt.Sprint("node-", i))
		}
		b.config.Gossip = gossip[i]
		b.config.BootstrapExpect = cmp.Or(b.config.BootstrapExpect, n)
		if i > 0 {
			b.config.Join = gossip[:1]
		}
		c.nodes = append(c.nodes, b)
	}
	t.Cleanup(c.Stop)
	c.Restart()
	for _, b := range c.nodes {
		if len(b.config.Roles) == 0 || slices.Contains(b.config.Roles, broker.ControllerRole) { // broker-only nodes always need an address to join
			b.config.Join = nil // after a restart, a controller uses the stored addresses
		}
	}
	return c
}

// Node returns the node with zero-based index i, which you can kill, stop and restart.
func (c *Cluster) Node(i int) *Broker { return c.nodes[i] }

// Size returns the number of nodes, running or not.
func (c *Cluster) Size() int { return len(c.nodes) }

// Addrs returns the addresses of all nodes, which clients use as seeds.
func (c *Cluster) Addrs() []string {
	var list []string
	for _, b := range c.nodes {
		list = append(list, b.Addr())
	}
	return list
}

// Wipe kills a node and replaces its disk with an empty one. A node that was running keeps its ID.
func (c *Cluster) Wipe(i int) {
	c.t.Helper()
	b := c.nodes[i]
	if r := b.Running(); r != nil {
		b.config.NodeID = r.NodeID()
	}
	b.Kill()
	b.config.Join = []string{c.nodes[(i+1)%len(c.nodes)].config.Gossip} // it has lost the addresses of the others
	if _, memory := sealed.Open(&b.config).Disk.(*vfs.Mem); memory {
		sealed.Edit(&b.config).Disk = vfs.NewMem()
		return
	}
	b.config.DataDir += "-wiped"
}

// Restart restarts the nodes with the given indexes concurrently, keeping their data, and waits until they are
// serving clients. With no arguments, it starts every node that isn't running.
func (c *Cluster) Restart(nodes ...int) {
	c.t.Helper()
	var starting []*Broker
	for _, b := range c.nodes {
		if len(nodes) == 0 && b.Running() == nil {
			starting = append(starting, b)
		}
	}
	for _, i := range nodes {
		c.nodes[i].Stop()
		starting = append(starting, c.nodes[i])
	}
	errs := make([]error, len(starting))
	var all sync.WaitGroup
	for n, b := range starting {
		all.Go(func() { errs[n] = b.start() })
	}
	all.Wait()
	for n, err := range errs {
		if err != nil {
			errs[n] = fmt.Errorf("start the node with the gossip address %s: %w", starting[n].config.Gossip, err)
		}
	}
	if err := errors.Join(errs...); err != nil { // one node's failure often explains why the others time out
		c.t.Fatalf("brokertest: %v", err)
	}
}

// Stop stops all nodes cleanly.
func (c *Cluster) Stop() {
	var all sync.WaitGroup
	for _, b := range c.nodes {
		all.Go(b.Stop)
	}
	all.Wait()
}

// Controller returns the index of the active controller. If an election is in progress, which can happen at any time
// on a busy machine, it waits for the result. It fails the test if there is still no controller after a minute.
func (c *Cluster) Controller() int {
	c.t.Helper()
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if i, ok := c.knownController(); ok {
			return i
		}
		if time.Since(began) > startTimeout {
			c.t.Fatal("brokertest: the cluster has no active controller: start a majority of its voters")
		}
	}
}

func (c *Cluster) knownController() (index int, ok bool) {
	for _, b := range c.nodes {
		r := b.Running()
		if r == nil {
			continue
		}
		for i, other := range c.nodes {
			if o := other.Running(); o != nil && o.NodeID() == r.Controller() {
				return i, true
			}
		}
	}
	return 0, false
}
