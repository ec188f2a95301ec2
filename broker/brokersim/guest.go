package brokersim

import (
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// guestID is the id of the fourth node, which comes and goes.
const guestID = nodeCount + 1

// Names under which the fourth node's arrivals and departures are counted in Stats.Faults.
const (
	nodeAdded   = "node added"
	nodeRemoved = "node removed"
)

// guest adds the fourth node to the cluster, where it gets a vote and replicas. Then it removes the
// node as docs/operations/brokers.md describes: drain, stop, remove the voter, unregister.
type guest struct {
	client *Client
	node   *machine
	stays  bool // the node is a cluster member, though it may be down
	drains bool // the node is being removed, and must not receive new replicas
}

func (c *Cluster) newGuest() *guest {
	n := &machine{c: c, id: guestID}
	c.nodes[guestID] = n
	return &guest{node: n}
}

// run adds and removes the node until the cluster heals. That can briefly leave a partition with a single replica, so
// run does nothing in clusters that lose disks.
func (g *guest) run() {
	c := g.node.c
	s := c.s
	for !c.losesDisks {
		s.Sleep(s.Between(time.Second, 20*time.Second))
		if c.healed {
			continue
		}
		g.arrive()
		for end := s.now + s.Between(2*time.Second, 30*time.Second); (s.now < end && !c.healed) || c.oneAway; {
			s.Sleep(200 * time.Millisecond)
		}
		g.leave()
	}
}

func (g *guest) arrive() {
	c := g.node.c
	n := g.node
	c.Say("node %d joins", n.id)
	c.stats.hit(nodeAdded)
	n.disk = vfs.NewMem()
	n.directory, _ = metadata.NewUUID(reader{c.s})
	g.stays = true
	g.drains = false
	c.outside.After(0, func() { c.bootAgain(n) })
}

// usable reports whether replicas may be moved to the node.
func (g *guest) usable() bool { return g.stays && !g.drains && g.node.c.newest.Active(guestID) }

// leave removes the node, however long that takes.
func (g *guest) leave() {
	c := g.node.c
	s := g.node.c.s
	c.Say("node %d is drained", guestID)
	g.drains = true
	g.until(g.cordon)
	for g.drain() {
		s.Sleep(s.Between(200*time.Millisecond, time.Second))
	}
	g.stays = false
	c.outside.After(0, func() { g.node.kill(s.Random.IntN(2) == 0) })
	s.Sleep(s.Between(3*time.Second, 6*time.Second)) // wait, in case the node's promotion to voter is still in flight
	for g.removeVote() {
		s.Sleep(s.Between(100*time.Millisecond, 500*time.Millisecond))
	}
	g.until(func() int16 {
		r := kmsg.NewPtrUnregisterBrokerRequest()
		r.BrokerID = guestID
		response, err := g.client.ask(g.client.anyNode(), r)
		if err != nil {
			return -1
		}
		if code := response.(*kmsg.UnregisterBrokerResponse).ErrorCode; code != kerr.BrokerIDNotRegistered.Code {
			return code
		}
		return 0 // an earlier attempt has succeeded
	})
	g.drains = false
	c.Say("node %d was removed", guestID)
	c.stats.hit(nodeRemoved)
}

// until repeats a request until it succeeds.
func (g *guest) until(ask func() int16) {
	s := g.node.c.s
	for ask() != 0 {
		s.Sleep(s.Between(50*time.Millisecond, 300*time.Millisecond))
	}
}

// cordon keeps new replicas away from the node (KIP-1066).
func (g *guest) cordon() int16 {
	r := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r.SetVersion(1)
	config := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	config.Name = metadata.CordonedLogDirs
	config.Value = kmsg.StringPtr("*")
	resource := kmsg.NewIncrementalAlterConfigsRequestResource()
	resource.ResourceType = kmsg.ConfigResourceTypeBroker
	resource.ResourceName = strconv.Itoa(guestID)
	resource.Configs = append(resource.Configs, config)
	r.Resources = append(r.Resources, resource)
	response, err := g.client.ask(g.client.anyNode(), r)
	if err != nil || len(response.(*kmsg.IncrementalAlterConfigsResponse).Resources) != 1 {
		return -1
	}
	return response.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode
}

// drain moves the node's replicas to the others, and reports whether it still has any.
func (g *guest) drain() bool {
	r := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	r.SetVersion(0)
	r.TimeoutMillis = 1000
	for _, t := range g.node.c.newest.Topics() {
		asked := kmsg.NewAlterPartitionAssignmentsRequestTopic()
		asked.Topic = t.Name
		for i := range t.Partitions {
			if p := &t.Partitions[i]; slices.Contains(p.Replicas, guestID) && !slices.Contains(p.Removing, guestID) {
				q := kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
				q.Partition = p.ID
				q.Replicas = withoutGuest(p)
				asked.Partitions = append(asked.Partitions, q)
			}
		}
		if len(asked.Partitions) > 0 {
			r.Topics = append(r.Topics, asked)
		}
	}
	if len(r.Topics) > 0 {
		_, _ = g.client.ask(g.client.anyNode(), r)
		return true
	}
	return slices.ContainsFunc(g.node.c.newest.Topics(), func(t *metadata.Topic) bool {
		return slices.ContainsFunc(t.Partitions, func(p metadata.Partition) bool { return slices.Contains(p.Replicas, guestID) })
	})
}

// withoutGuest returns a replica list of the partition's target size that excludes the fourth node. It uses replicas
// that are being removed only if there aren't enough other nodes.
func withoutGuest(p *metadata.Partition) (replicas []int32) {
	staying := slices.DeleteFunc(slices.Concat(p.Replicas, []int32{1, 2, 3}), func(id int32) bool { return slices.Contains(p.Removing, id) })
	for _, id := range slices.Concat(staying, p.Removing) {
		if id != guestID && len(replicas) < p.TargetFactor() && !slices.Contains(replicas, id) {
			replicas = append(replicas, id)
		}
	}
	return replicas
}

// removeVote asks the leader of the quorum to remove the voter, and reports whether it must be
// called again.
func (g *guest) removeVote() bool {
	x := g.node.c.activeController()
	if x == nil {
		return true
	}
	if voters, _ := x.Quorum.Member().Members(); !slices.Contains(voters, g.node.replica) {
		return false
	}
	x.Quorum.RemoveVoter(g.node.replica, func(error) {}) // ignore errors, because the caller retries
	return true
}
