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

// moveReplicas moves all partitions of a topic to two nodes, and then to three. Replicas are copied while clients
// write and the next fault happens. The topic can be an internal one of coordinators or the stream app.
func moveReplicas(c *cluster, random *rand.Rand) error {
	topics := append(sortedKeys(partitions), "__consumer_offsets", "__transaction_state", repartitionTopic, countsChangelog, windowsChangelog)
	topic := topics[random.IntN(len(topics))]
	for _, count := range []int{2, 3} {
		if err := c.assign(topic, count, random); err != nil {
			return err
		}
		if count == 3 {
			return nil // do not wait for them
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

// loseDisk kills a node, waits until other nodes have replaced it, deletes its disk, and starts it again. As
// docs/operations/brokers.md says, it is then a new member with the same id.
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

// vote returns the directory id with which a node is in the quorum. The first three nodes must be voters.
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
