package brokersim

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// movedTopic is the topic whose replicas are moved repeatedly.
const movedTopic = "moved"

// admin creates and deletes topics, and moves replicas.
type admin struct {
	client     *Client
	made       int
	asker      *Client  // asks whether topics exist
	writer     *Client  // writes to the topics
	last       string   // the topic that was created or deleted last
	steps      int      // incremented when a creation or deletion starts or finishes
	recoveries int      // number of quorum recoveries when the last change started
	exists     []string // topics whose creation was acknowledged
	gone       []string // topics whose deletion was acknowledged
}

func (x *admin) run() {
	c := x.client.c
	c.outside.Go(x.look)
	c.outside.Go(x.scribble)
	for {
		pause := c.s.Between(100*time.Millisecond, 3*time.Second)
		if c.s.Random.IntN(3) > 0 {
			pause /= 10
		}
		c.s.Sleep(pause)
		if c.healed {
			continue
		}
		switch n := c.s.Random.IntN(4); {
		case n == 0:
			x.create()
		case n == 1:
			x.remove()
		case !c.losesDisks: // a move can leave a single replica, so don't move replicas if disks can be lost
			x.move()
		}
	}
}

// create creates a topic, reusing a deleted topic's name half of the time. TOPIC_ALREADY_EXISTS also counts as an
// acknowledgement.
func (x *admin) create() {
	c := x.client.c
	x.made++
	name := fmt.Sprint(scratchPrefix, x.made)
	if len(x.gone) > 0 && c.s.Random.IntN(2) == 0 {
		name = x.gone[0]
		x.gone = x.gone[1:]
	}
	x.begin(name)
	response, err := x.client.ask(x.client.anyNode(), creation(name, 1, c.minISR, scratchConfig...))
	if err != nil || len(response.(*kmsg.CreateTopicsResponse).Topics) != 1 {
		return
	}
	switch response.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode {
	case 0, kerr.TopicAlreadyExists.Code:
		c.stats.TopicsCreated++
		x.end(true)
		x.exists = append(x.exists, name)
	}
}

func (x *admin) remove() {
	c := x.client.c
	if len(x.exists) == 0 {
		return
	}
	n := c.s.Random.IntN(len(x.exists))
	name := x.exists[n]
	c.awaitCompaction(name)
	x.exists = append(x.exists[:n], x.exists[n+1:]...)
	x.begin(name)
	r := kmsg.NewPtrDeleteTopicsRequest()
	r.SetVersion(5)
	r.TopicNames = []string{name}
	r.TimeoutMillis = 1000
	response, err := x.client.ask(x.client.anyNode(), r)
	if err != nil || len(response.(*kmsg.DeleteTopicsResponse).Topics) != 1 {
		return
	}
	switch response.(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode {
	case 0, kerr.UnknownTopicOrPartition.Code:
		c.stats.TopicsDeleted++
		x.end(false)
		x.gone = append(x.gone, name)
	}
}

// begin marks a topic's state as unknown while it is being created or deleted. end is only called if the change is
// acknowledged.
func (x *admin) begin(name string) {
	x.last = name
	x.recoveries = x.client.c.recoveries()
	x.steps++
	delete(x.client.c.checks.topics, name)
}

func (x *admin) end(exists bool) {
	x.steps++
	if c := x.client.c; c.recoveries() == x.recoveries { // otherwise a quorum recovery may have undone the change
		c.checks.topics[x.last] = exists
	}
}

// creation returns a request to create a topic with a replica on every node.
func creation(name string, partitions int32, minISR int, configs ...[2]string) *kmsg.CreateTopicsRequest {
	r := kmsg.NewPtrCreateTopicsRequest()
	r.SetVersion(7)
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = name
	t.NumPartitions = partitions
	t.ReplicationFactor = nodeCount
	for _, kv := range append([][2]string{{"min.insync.replicas", fmt.Sprint(minISR)}}, configs...) {
		config := kmsg.NewCreateTopicsRequestTopicConfig()
		config.Name = kv[0]
		config.Value = kmsg.StringPtr(kv[1])
		t.Configs = append(t.Configs, config)
	}
	r.Topics = append(r.Topics, t)
	r.TimeoutMillis = 1000
	return r
}

// look repeatedly checks whether the most recently changed topic exists, using validate-only CreateTopics requests. A
// controller must never answer from stale state.
func (x *admin) look() {
	c := x.client.c
	for {
		c.s.Sleep(c.s.Between(50*time.Millisecond, 300*time.Millisecond))
		steps := x.steps
		exists, known := c.checks.topics[x.last]
		if !known {
			continue
		}
		r := creation(x.last, 1, c.minISR)
		r.ValidateOnly = true
		response, err := x.asker.ask(x.suspended(), r)
		if err != nil || len(response.(*kmsg.CreateTopicsResponse).Topics) != 1 || x.steps != steps {
			continue
		}
		if _, known := c.checks.topics[x.last]; !known { // the quorum was recovered meanwhile
			continue
		}
		switch code := response.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode; {
		case code == 0 && exists, code == kerr.TopicAlreadyExists.Code && !exists:
			c.Fail("I8: an active controller reports the wrong state of topic %s: exists %v, acknowledged %v", x.last, !exists, exists)
		case code == 0 || code == kerr.TopicAlreadyExists.Code:
			c.stats.TopicsLookedFor++
		}
	}
}

// suspended picks a suspended node, since it is the most likely to answer from stale state when it resumes. If no
// node is suspended, it picks a random node.
func (x *admin) suspended() int32 {
	for id := int32(1); id <= guestID; id++ {
		if p := x.client.c.nodes[id].process; p != nil && p.life.paused {
			return id
		}
	}
	return x.asker.anyNode()
}

// move requests a random partition reassignment.
func (x *admin) move() {
	c := x.client.c
	r := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	r.SetVersion(0)
	r.TimeoutMillis = 1000
	t := kmsg.NewAlterPartitionAssignmentsRequestTopic()
	t.Topic = movedTopic
	p := kmsg.NewAlterPartitionAssignmentsRequestTopicPartition()
	p.Partition = c.s.Random.Int32N(2)
	nodes := nodeCount
	if len(x.exists) > 0 && c.s.Random.IntN(4) == 0 {
		t.Topic = x.exists[c.s.Random.IntN(len(x.exists))]
		p.Partition = 0
	} else if c.guest.usable() {
		nodes = guestID
	}
	for _, n := range c.s.Random.Perm(nodes)[:1+c.s.Random.IntN(nodeCount)] {
		p.Replicas = append(p.Replicas, int32(n)+1)
	}
	t.Partitions = append(t.Partitions, p)
	r.Topics = append(r.Topics, t)
	response, err := x.client.ask(x.client.anyNode(), r)
	if err == nil && response.(*kmsg.AlterPartitionAssignmentsResponse).ErrorCode == 0 {
		c.stats.Reassignments++
	}
}

// topicsAreAs checks that every node's metadata reflects all acknowledged topic creations and deletions (I8).
func (k *checks) topicsAreAs() {
	for id := int32(1); id <= nodeCount; id++ {
		image := k.c.nodes[id].Log.Published()
		for name, there := range k.topics {
			if _, ok := image.Topic(name); ok != there {
				k.c.Fail("I8: node %d: wrong state of topic %s: exists %v, acknowledged %v", id, name, ok, there)
			}
		}
	}
}
