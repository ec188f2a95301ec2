//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/leatlog/leat/internal/testenv/procs"
)

// fault is a failure that can be injected into a cluster. The failure is over when inject returns.
type fault struct {
	name   string
	inject func(c *cluster, random *rand.Rand) error
	calm   bool // inject only after the cluster has recovered from earlier faults
	app    bool // the fault hits the stream app, so recovery means that the app has caught up
}

// faults lists every fault. The order is fixed, so that a seed always selects the same faults.
var faults = slices.Concat(nodeFaults, replicaFaults, processorFaults)

// nodeFaults affect the brokers.
var nodeFaults = []fault{
	{name: "kill a leader", inject: func(c *cluster, random *rand.Rand) error {
		n, err := anyLeader(c, random)
		if err != nil {
			return err
		}
		return restart(n.Process, random, 500, 5000)
	}},
	{name: "kill the controller", inject: func(c *cluster, random *rand.Rand) error {
		n, err := c.controller()
		if err != nil {
			return err
		}
		return restart(n.Process, random, 500, 5000)
	}},
	{name: "kill all", inject: func(c *cluster, random *rand.Rand) error {
		for _, n := range c.nodes {
			n.Signal(syscall.SIGKILL)
		}
		for _, n := range c.nodes {
			n.Kill()
		}
		for _, i := range random.Perm(len(c.nodes)) {
			if err := c.nodes[i].Start(); err != nil {
				return err
			}
			rest(random, 0, 500)
		}
		return nil
	}},
	{name: "pause and late wake", inject: func(c *cluster, random *rand.Rand) error {
		n, err := anyLeader(c, random)
		if err == nil {
			suspend(n.Process, random, 4000, 7000) // longer than the 3 s session timeout
		}
		return err
	}},
	{name: "short pause", inject: func(c *cluster, random *rand.Rand) error {
		suspend(c.nodes[random.IntN(len(c.nodes))].Process, random, 200, 2500)
		return nil
	}},
	{name: "cut off a node", inject: func(c *cluster, random *rand.Rand) error { return cutNode(c, random, true, true) }},
	{name: "cut what a node sends", inject: func(c *cluster, random *rand.Rand) error { return cutNode(c, random, true, false) }},
	{name: "cut what a node gets", inject: func(c *cluster, random *rand.Rand) error { return cutNode(c, random, false, true) }},
	{name: "cut two nodes from each other", inject: func(c *cluster, random *rand.Rand) error {
		two := random.Perm(len(c.nodes))
		return c.network.cutFor(random, link{two[0] + 1, two[1] + 1}, link{two[1] + 1, two[0] + 1})
	}},
	{name: "cut the clients from a node", inject: func(c *cluster, random *rand.Rand) error {
		n := c.nodes[random.IntN(len(c.nodes))]
		links := []link{{clients, n.id}, {n.id, clients}}
		return c.network.cutFor(random, links[:1+random.IntN(2)]...)
	}},
	{name: "full disk", inject: func(c *cluster, random *rand.Rand) error { return fillDisk(c, random, 0) }},
	{name: "no room for records", inject: func(c *cluster, random *rand.Rand) error { return fillDisk(c, random, 16<<20) }},
	{name: "torn tail", inject: func(c *cluster, random *rand.Rand) error { return damage(c, random, tearTail) }, calm: true},
	{name: "flipped bit", inject: func(c *cluster, random *rand.Rand) error { return damage(c, random, flipBit) }, calm: true},
	{name: "rolling restart", inject: func(c *cluster, random *rand.Rand) error {
		for _, n := range c.nodes {
			if _, err := n.Stop(); err != nil {
				return err
			}
			if err := n.Start(); err != nil {
				return err
			}
			if _, err := await(time.Minute, c.inSync); err != nil {
				return err
			}
		}
		return nil
	}, calm: true},
}

// rest sleeps for a random number of milliseconds in [least, most).
func rest(random *rand.Rand, least, most int) {
	time.Sleep(time.Duration(least+random.IntN(most-least)) * time.Millisecond)
}

// restart kills a process and restarts it after a random number of milliseconds in [least, most).
func restart(p *procs.Process, random *rand.Rand, least, most int) error {
	p.Kill()
	rest(random, least, most)
	return p.Start()
}

// suspend pauses a process for a random number of milliseconds in [least, most).
func suspend(p *procs.Process, random *rand.Rand, least, most int) {
	p.Signal(syscall.SIGSTOP)
	rest(random, least, most)
	p.Signal(syscall.SIGCONT)
}

// anyLeader returns a node that leads a random partition.
func anyLeader(c *cluster, random *rand.Rand) (*node, error) {
	topics := sortedKeys(partitions)
	topic := topics[random.IntN(len(topics))]
	return c.leader(topic, random.Int32N(partitions[topic]))
}

// cutNode disconnects a node from the other nodes, but not from the clients.
func cutNode(c *cluster, random *rand.Rand, sends, gets bool) error {
	n, err := anyLeader(c, random)
	if err != nil {
		return err
	}
	var links []link
	for _, other := range c.nodes {
		if sends && other != n {
			links = append(links, link{n.id, other.id})
		}
		if gets && other != n {
			links = append(links, link{other.id, n.id})
		}
	}
	return c.network.cutFor(random, links...)
}

// fillDisk fills a random node's disk for a few seconds, leaving only the given number of bytes free.
func fillDisk(c *cluster, random *rand.Rand, left int) error {
	free, err := procs.FillDisk(c.nodes[random.IntN(len(c.nodes))].dir, left)
	if err != nil {
		return err
	}
	rest(random, 2000, 6000)
	return free()
}

// damage kills a node, waits until other nodes have replaced it, damages one of its replicas, and starts it
// again.
func damage(c *cluster, random *rand.Rand, how func(file string, random *rand.Rand) error) error {
	n, err := anyLeader(c, random)
	if err != nil {
		return err
	}
	n.Kill()
	if _, err := await(time.Minute, func(ctx context.Context) error { return c.without(ctx, n) }); err != nil {
		return err
	}
	var held []string // in a larger cluster, not every node has every partition
	for _, topic := range sortedKeys(partitions) {
		for p := range partitions[topic] {
			dir := filepath.Join(n.dir, "data", topicPartition{topic, p}.String())
			if _, err := os.Stat(dir); err == nil {
				held = append(held, dir)
			}
		}
	}
	dir := held[random.IntN(len(held))]
	files, err := filepath.Glob(filepath.Join(dir, "*.log"))
	if err != nil || len(files) == 0 {
		return fmt.Errorf("there is no segment to damage in %s: %w", dir, err)
	}
	slices.Sort(files)
	if err := how(files[len(files)-1], random); err != nil {
		return err
	}
	return n.Start()
}

// without returns nil once every partition has a leader and has dropped the dead node from its in-sync replicas.
func (c *cluster) without(ctx context.Context, dead *node) error {
	topics, err := c.admin.ListTopics(ctx)
	if err != nil {
		return err
	}
	for _, t := range topics.Sorted() {
		for _, p := range t.Partitions.Sorted() {
			if p.Leader < 1 || slices.Contains(p.ISR, int32(dead.id)) {
				return fmt.Errorf("%s-%d: leader %d, in sync %v", t.Topic, p.Partition, p.Leader, p.ISR)
			}
		}
	}
	return nil
}

// used returns the number of bytes before the zeros at the end of a segment.
func used(data []byte) int {
	for i := len(data); i > 0; i-- {
		if data[i-1] != 0 {
			return i
		}
	}
	return 0
}

// tearTail simulates a torn write by truncating a segment at a random point near its end.
func tearTail(file string, random *rand.Rand) error {
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	end := used(data)
	if end == 0 {
		return nil // the segment is empty
	}
	return os.Truncate(file, int64(end-1-random.IntN(min(end, 2000))))
}

// flipBit flips a bit in the used part of a segment.
func flipBit(file string, random *rand.Rand) error {
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	end := used(data)
	if end == 0 {
		return nil
	}
	at := random.IntN(end)
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteAt([]byte{data[at] ^ 1<<random.IntN(8)}, int64(at))
	return err
}
