//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// replicaFaults move replicas, on request or after the loss of a disk.
var replicaFaults = []fault{
	{name: "replicas move", calm: true, inject: moveReplicas},
	{name: "node loses its disk", calm: true, inject: loseDisk},
}

// moveReplicas reassigns every partition of a random topic to two nodes, and then to three. The copying overlaps with
// client writes and with the next fault. The topic may be an internal topic of a coordinator or of the stream app.
func moveReplicas(c *cluster, random *rand.Rand) error {
	topics := append(sortedKeys(partitions), "__consumer_offsets", "__transaction_state", repartitionTopic, countsChangelog, windowsChangelog)
	topic := topics[random.IntN(len(topics))]
	for _, count := range []int{2, 3} {
		if err := c.assign(topic, count, random); err != nil {
			return err
		}
		if count == 3 {
			return nil // don't wait for the new replicas to catch up
		}
		_, err := await(healing, func(ctx context.Context) error {
			there, err := c.admin.ListTopics(ctx, topic)
			if err != nil {
				return err
			}
			for _, p := range there[topic].Partitions.Sorted() {
				if len(p.Replicas) != count || len(p.ISR) != count {
					return fmt.Errorf("%s-%d has replicas %v, in sync %v, and must have %d", topic, p.Partition, p.Replicas, p.ISR, count)
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// assign requests count replicas on random nodes for each partition of a topic.
func (c *cluster) assign(topic string, count int, random *rand.Rand) error {
	_, err := await(healing, func(ctx context.Context) error {
		there, err := c.admin.ListTopics(ctx, topic)
		if err != nil {
			return err
		}
		request := kadm.AlterPartitionAssignmentsReq{}
		for _, p := range there[topic].Partitions.Sorted() {
			var replicas []int32
			for _, i := range random.Perm(len(c.nodes))[:count] {
				replicas = append(replicas, int32(c.nodes[i].id))
			}
			request.Assign(topic, p.Partition, replicas)
		}
		answer, err := c.admin.AlterPartitionAssignments(ctx, request)
		if err != nil {
			return err
		}
		return answer.Error()
	})
	return err
}

// loseDisk kills a node, waits for its partitions to fail over, wipes its disk and restarts it. The node rejoins as a
// new member with the same ID, as described in docs/operations/brokers.md.
func loseDisk(c *cluster, random *rand.Rand) error {
	n := c.nodes[random.IntN(len(c.nodes))]
	var before [16]byte
	if _, err := await(healing, func(ctx context.Context) (err error) {
		before, err = c.vote(ctx, n)
		return err
	}); err != nil {
		return err
	}
	n.Kill()
	if _, err := await(healing, func(ctx context.Context) error { return c.without(ctx, n) }); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(n.dir, "data")); err != nil {
		return err
	}
	if err := n.Start(); err != nil {
		return err
	}
	_, err := await(healing, func(ctx context.Context) error {
		now, err := c.vote(ctx, n)
		if err == nil && now == before {
			err = fmt.Errorf("%s has not become a voter again", n.Name)
		}
		return err
	})
	return err
}

// vote returns the directory ID that the quorum lists for a node. It expects the first three nodes to be voters, and
// the rest to be observers.
func (c *cluster) vote(ctx context.Context, n *node) ([16]byte, error) {
	quorum, err := c.quorum(ctx)
	if err != nil {
		return [16]byte{}, err
	}
	list := quorum.CurrentVoters
	if n.id > voters {
		list = quorum.Observers
	}
	i := slices.IndexFunc(list, func(r kmsg.DescribeQuorumResponseTopicPartitionReplicaState) bool { return int(r.ReplicaID) == n.id })
	if i < 0 {
		return [16]byte{}, fmt.Errorf("%s is not in the quorum", n.Name)
	}
	return list[i].ReplicaDirectoryID, nil
}
