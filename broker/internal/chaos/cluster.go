//go:build linux

package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/security/certs"
	"github.com/leatlog/leat/internal/testenv/procs"
)

// diskSize is the size of each node's disk in bytes.
const diskSize = 512 << 20

// voters is the number of nodes that form the quorum.
const voters = 3

// node is a broker process and its disk. Its id is also its number in the network.
type node struct {
	*procs.Process
	id  int
	dir string
}

// cluster contains the nodes of a round and the stream app.
type cluster struct {
	dir, app   string // the round's directory, and the path of the stream app's binary
	network    *network
	nodes      []*node
	processors []*processor
	client     *kgo.Client
	admin      *kadm.Client
}

// startCluster starts the nodes with empty disks in dir.
func startCluster(binary, dir string, network *network, size int) (*cluster, error) {
	c := &cluster{dir: dir, network: network}
	key := base64.StdEncoding.EncodeToString(certs.NewGossipKey())
	for i := range size {
		name := fmt.Sprint("node-", i+1)
		n := &node{id: i + 1, dir: filepath.Join(dir, name)}
		own := network.address(n.id)
		command := []string{binary, "broker", "--node-id", fmt.Sprint(n.id), "--data-dir", filepath.Join(n.dir, "data"), "--listen", own + ":9092",
			"--gossip", own + ":7946", "--bootstrap-expect", fmt.Sprint(voters), "--admin", "", "--set", "inter.node.listener=" + own + ":9093",
			"--set", "gossip.encryption.key=" + key,
			"--set", "broker.session.timeout.ms=3000", "--set", "broker.heartbeat.interval.ms=500", "--set", "replica.lag.time.max.ms=5000",
			"--set", "offsets.topic.num.partitions=3", "--set", "transaction.state.log.num.partitions=3", "--set", "group.initial.rebalance.delay.ms=0",
			"--set", "group.min.session.timeout.ms=1000", "--set", "log.verify.interval.ms=1000", "--set", "log.cleaner.backoff.ms=500"}
		others := slices.DeleteFunc([]string{network.address(1), network.address(2)}, func(other string) bool { return other == own })
		command = append(command, "--join", others[0]+":7946")
		n.Process = c.process(name, n.id, command...)
		if err := procs.MakeDisk(n.dir, diskSize); err != nil {
			return c, err
		}
		c.nodes = append(c.nodes, n)
	}
	for _, n := range c.nodes {
		if err := n.Start(); err != nil {
			return c, err
		}
	}
	var err error
	c.client, err = kgo.NewClient(clientOptions(c.addresses())...)
	if err != nil {
		return c, err
	}
	c.admin = kadm.NewClient(c.client)
	return c, nil
}

// process returns a process that will run in the given member's network namespace.
func (c *cluster) process(name string, member int, command ...string) *procs.Process {
	return &procs.Process{Name: name, Log: filepath.Join(c.dir, name+".log"), Command: func() *exec.Cmd {
		return c.network.command(member, command[0], command[1:]...)
	}}
}

func (c *cluster) addresses() []string {
	var list []string
	for _, n := range c.nodes {
		list = append(list, c.network.address(n.id)+":9092")
	}
	return list
}

// remove kills all processes and unmounts their disks.
func (c *cluster) remove() {
	if c.client != nil {
		c.client.Close()
	}
	for _, p := range c.processors {
		p.Kill()
		_ = procs.RemoveDisk(p.dir)
	}
	for _, n := range c.nodes {
		n.Kill()
		_ = procs.RemoveDisk(n.dir)
	}
}

// await retries a function until it succeeds or limit has passed, and returns how long it waited.
func await(limit time.Duration, what func(context.Context) error) (time.Duration, error) {
	began := time.Now()
	for {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		err := what(ctx)
		cancel()
		if err == nil {
			return time.Since(began), nil
		}
		if time.Since(began) > limit {
			return limit, fmt.Errorf("not within %v: %w", limit, err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// createTopic creates a topic with three replicas, of which two must be in sync.
func (c *cluster) createTopic(name string, partitions int32) error {
	two, segment := "2", "1048576"
	_, err := await(time.Minute, func(ctx context.Context) error {
		r, err := c.admin.CreateTopic(ctx, partitions, 3, map[string]*string{"min.insync.replicas": &two, "segment.bytes": &segment}, name)
		if err == nil && r.Err != nil && strings.Contains(r.Err.Error(), "TOPIC_ALREADY_EXISTS") {
			return nil
		}
		return errors.Join(err, r.Err)
	})
	return err
}

// inSync returns an error unless every node reports a leader and all replicas in sync for every partition.
func (c *cluster) inSync(ctx context.Context) error {
	for _, n := range c.nodes {
		request := kmsg.NewPtrMetadataRequest()
		response, err := c.client.Broker(n.id).Request(ctx, request)
		if err != nil {
			return fmt.Errorf("node %d: %w", n.id, err)
		}
		for _, t := range response.(*kmsg.MetadataResponse).Topics {
			for _, p := range t.Partitions {
				if p.Leader < 0 || len(p.ISR) != len(p.Replicas) {
					return fmt.Errorf("node %d: %s-%d has leader %d, in sync %v of %v", n.id, *t.Topic, p.Partition, p.Leader, p.ISR, p.Replicas)
				}
			}
		}
	}
	return nil
}

// leader returns the node that leads a partition.
func (c *cluster) leader(topic string, partition int32) (*node, error) {
	return c.find(func(ctx context.Context) (int32, error) {
		topics, err := c.admin.ListTopics(ctx, topic)
		if err != nil {
			return 0, err
		}
		return topics[topic].Partitions[partition].Leader, nil
	})
}

// controller returns the node of the active controller.
func (c *cluster) controller() (*node, error) {
	return c.find(func(ctx context.Context) (int32, error) {
		quorum, err := c.quorum(ctx)
		return quorum.LeaderID, err
	})
}

// find retries a lookup until it yields a valid node ID, and returns that node.
func (c *cluster) find(which func(context.Context) (int32, error)) (*node, error) {
	var found *node
	_, err := await(time.Minute, func(ctx context.Context) error {
		id, err := which(ctx)
		if err == nil && (id < 1 || int(id) > len(c.nodes)) {
			err = fmt.Errorf("unknown node id %d", id)
		}
		if err == nil {
			found = c.nodes[id-1]
		}
		return err
	})
	return found, err
}

// quorum returns the voters and the leader of the metadata quorum.
func (c *cluster) quorum(ctx context.Context) (kmsg.DescribeQuorumResponseTopicPartition, error) {
	request := kmsg.NewPtrDescribeQuorumRequest()
	request.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	response, err := request.RequestWith(ctx, c.client)
	if err != nil {
		return kmsg.DescribeQuorumResponseTopicPartition{}, err
	}
	if len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 || response.Topics[0].Partitions[0].ErrorCode != 0 {
		return kmsg.DescribeQuorumResponseTopicPartition{}, fmt.Errorf("quorum: %+v", response)
	}
	return response.Topics[0].Partitions[0], nil
}
