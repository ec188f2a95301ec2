package controller

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// TestRandomEvents sends random events to the controller, including failed proposals and changes of
// the leadership. It checks the invariants after every entry.
func TestRandomEvents(t *testing.T) {
	slow.Extra(t)
	var total sightings
	runs := slow.Rounds(15, 60)
	if testing.Short() {
		runs = 15
	}
	for seed := range uint64(runs) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := newCluster(t, seed)
			c.run(400)
			total.add(c.seen)
		})
	}
	t.Logf("%+v", total)
	if total.leaders == 0 || total.fromELR == 0 || total.lastKnown == 0 || total.acked == 0 || total.reassigned == 0 || total.leaderless == 0 {
		t.Errorf("the events did not lead to everything that is to be checked: %+v", total)
	}
}

// sightings count what happened. The test fails if it did not see everything that it checks.
type sightings struct {
	leaders, fromELR, lastKnown, leaderless, acked, reassigned int
}

func (s *sightings) add(o sightings) {
	s.leaders += o.leaders
	s.fromELR += o.fromELR
	s.lastKnown += o.lastKnown
	s.leaderless += o.leaderless
	s.acked += o.acked
	s.reassigned += o.reassigned
}

// TestSameEventsSameDecisions runs a seed twice, because no decision may depend on the order of a
// map.
func TestSameEventsSameDecisions(t *testing.T) {
	slow.Extra(t)
	for seed := range uint64(5) {
		first, second := newCluster(t, seed), newCluster(t, seed)
		first.run(300)
		second.run(300)
		if !bytes.Equal(first.log, second.log) {
			t.Fatalf("seed %d: two runs of the same events differ", seed)
		}
	}
}

// node is a simulated broker.
type node struct {
	incarnation metadata.UUID
	directory   metadata.UUID
	epoch       int64
	down        bool
}

type partitionKey struct {
	topic     metadata.UUID
	partition int32
}

type cluster struct {
	*world
	r      *rand.Rand
	nodes  []node
	topics int
	log    []byte
	epoch  int32
	seen   sightings
	// complete has the replicas of each partition that have all acknowledged records.
	complete map[partitionKey]map[int32]bool
}

func newCluster(t testing.TB, seed uint64) *cluster {
	c := &cluster{world: newWorld(t), r: rand.New(rand.NewPCG(seed, 7)), complete: map[partitionKey]map[int32]bool{}}
	clear(c.topicDefaults)
	c.quiet = true
	for range 2 + c.r.IntN(4) {
		c.nodes = append(c.nodes, node{directory: c.uuid(), epoch: -1, down: true})
	}
	c.takeOver()
	return c
}

func (c *cluster) run(events int) {
	for range events {
		c.event()
		c.now = c.now.Add(time.Duration(c.r.IntN(1500)) * time.Millisecond)
		if c.r.IntN(4) > 0 {
			c.commitAll()
		}
	}
	c.commitAll()
}

// takeOver makes a controller active, possibly a restarted one.
func (c *cluster) takeOver() {
	if c.r.IntN(2) == 0 {
		c.restart()
	}
	c.queue = nil
	c.epoch++
	c.step(BecameLeader{Epoch: c.epoch, Image: c.committed, ClusterID: c.uuid()})
}

// withoutLeadership sends events to a controller that has resigned.
func (c *cluster) withoutLeadership() {
	c.queue = nil
	c.step(Resigned{})
	for range c.r.IntN(4) {
		c.event()
		if !c.c.Active() && len(c.queue) > 0 {
			c.t.Fatalf("a controller that has resigned proposes %v", c.queue)
		}
	}
}

func (c *cluster) event() {
	id := int32(c.r.IntN(len(c.nodes)))
	n := &c.nodes[id]
	switch c.r.IntN(20) {
	case 0, 1, 2:
		if n.down {
			c.start(id)
		} else if c.r.IntN(3) == 0 {
			n.down = true
		}
	case 3, 4, 5, 6, 7:
		for id, n := range c.nodes {
			if !n.down && c.r.IntN(8) > 0 {
				c.beat(int32(id))
			}
		}
	case 8:
		c.step(Tick{})
		if c.r.IntN(3) == 0 { // it may be alive but cut off
			c.step(BrokerGone{Broker: id, BrokerEpoch: c.registered(id), Since: c.now.Add(-time.Duration(c.r.IntN(2000)) * time.Millisecond)})
		}
	case 9, 10:
		c.createTopic()
	case 11, 12, 13, 14:
		c.alterISR(id)
	case 15:
		if !n.down {
			c.ask(1, &kmsg.BrokerHeartbeatRequest{BrokerID: id, BrokerEpoch: n.epoch, CurrentMetadataOffset: c.offset, WantShutdown: true})
		}
	case 16:
		if c.r.IntN(6) == 0 {
			c.ask(1, &kmsg.UnregisterBrokerRequest{BrokerID: id})
		}
	case 17:
		if c.r.IntN(3) == 0 {
			c.withoutLeadership()
			c.takeOver()
		}
	case 18:
		c.queue = nil
		c.step(Failed{Image: c.committed})
	case 19:
		for range 1 + c.r.IntN(4) {
			c.admin()
		}
	}
}

// admin reassigns a partition, cancels a reassignment, or elects leaders.
func (c *cluster) admin() {
	topics := c.committed.Topics()
	if len(topics) == 0 {
		return
	}
	t := topics[c.r.IntN(len(topics))]
	asked := kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: int32(c.r.IntN(len(t.Partitions)))}
	switch c.r.IntN(6) {
	case 0:
		c.ask(1, &kmsg.ElectLeadersRequest{})
		return
	case 1: // cancels a reassignment
	default:
		for _, n := range c.r.Perm(len(c.nodes))[:1+c.r.IntN(len(c.nodes))] {
			asked.Replicas = append(asked.Replicas, int32(n))
		}
	}
	c.ask(1, &kmsg.AlterPartitionAssignmentsRequest{AllowReplicationFactorChange: true, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{
		{Topic: t.Name, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{asked}}}})
}

func (c *cluster) registered(id int32) int64 {
	if b, ok := c.committed.Broker(id); ok {
		return b.Epoch
	}
	return -1
}

// start starts a broker that was down. It may have lost its last records or its whole directory.
func (c *cluster) start(id int32) {
	n := &c.nodes[id]
	n.down = false
	n.incarnation = c.uuid()
	switch c.r.IntN(8) {
	case 0:
		n.directory = c.uuid()
		n.epoch = -1
		c.forget(id)
	case 1, 2:
		n.epoch = -1
		c.forget(id)
	}
	c.register(id)
}

func (c *cluster) register(id int32) {
	n := &c.nodes[id]
	r := RegistrationRequest(&metadata.Broker{ID: id, Incarnation: n.incarnation, Directory: n.directory})
	r.PreviousBrokerEpoch = n.epoch
	c.ask(1, r)
}

func (c *cluster) beat(id int32) {
	n := &c.nodes[id]
	b, ok := c.committed.Broker(id)
	if !ok || b.Incarnation != n.incarnation {
		c.register(id)
		return
	}
	n.epoch = b.Epoch
	request := &kmsg.BrokerHeartbeatRequest{BrokerID: id, BrokerEpoch: n.epoch, CurrentMetadataOffset: c.offset - int64(c.r.IntN(2))}
	var reports []LogReport
	for t, p := range c.committed.Partitions() {
		if p.Leader >= 0 {
			continue
		}
		r := LogReport{Topic: t.ID, Partition: p.ID, LeaderEpoch: p.LeaderEpoch}
		if c.complete[partitionKey{t.ID, p.ID}][id] {
			r.End = 1
		}
		reports = append(reports, r)
	}
	SetLogReports(request, reports)
	c.ask(1, request)
}

func (c *cluster) createTopic() {
	if c.topics > 6 {
		return
	}
	c.topics++
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic = fmt.Sprintf("t%d", c.topics)
	t.NumPartitions = int32(1 + c.r.IntN(4))
	t.ReplicationFactor = int16(1 + c.r.IntN(len(c.nodes)))
	if minInSync := c.r.IntN(4); minInSync > 0 { // otherwise the topic uses the default
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: metadata.MinInSyncKey, Value: new(fmt.Sprint(minInSync))})
	}
	c.ask(1, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{t}})
}

// forget marks the last records of a broker as lost in all its partitions.
func (c *cluster) forget(id int32) {
	for _, have := range c.complete {
		delete(have, id)
	}
}

// acknowledge lets leaders acknowledge records if enough replicas are in sync.
func (c *cluster) acknowledge() {
	for _, t := range c.committed.Topics() {
		minInSync := c.c.rules(t).minInSync
		for n := range t.Partitions {
			p := &t.Partitions[n]
			// See followISR for the minimum and the confirmation.
			if p.Leader < 0 || len(p.ISR) < minInSync.Required(p.OriginalFactor()) || len(p.ELR)+len(p.LastKnownELR) > 0 || c.r.IntN(2) == 0 {
				continue
			}
			have := map[int32]bool{}
			for _, id := range p.ISR {
				if !c.running(id) {
					have = nil
					break
				}
				have[id] = true
			}
			if have != nil {
				c.complete[partitionKey{t.ID, p.ID}] = have
				c.seen.acked++
			}
		}
	}
}

// alterISR lets a leader ask for random in-sync replicas.
func (c *cluster) alterISR(id int32) {
	if !c.running(id) {
		return
	}
	e := &kmsg.AlterPartitionRequest{BrokerID: id, BrokerEpoch: c.registered(id)}
	for _, topic := range c.committed.Topics() {
		t := kmsg.AlterPartitionRequestTopic{TopicID: topic.ID}
		for n := range topic.Partitions {
			p := &topic.Partitions[n]
			if p.Leader != id && c.r.IntN(10) > 0 {
				continue
			}
			asked := kmsg.AlterPartitionRequestTopicPartition{Partition: p.ID, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch}
			have := c.complete[partitionKey{topic.ID, p.ID}]
			for _, r := range p.Replicas {
				downAndOutOfSync := !c.running(r) && !slices.Contains(p.ISR, r)
				if r != id && (c.r.IntN(2) == 0 || downAndOutOfSync) {
					continue
				}
				if c.running(r) && c.running(id) && p.Leader == id && have[id] {
					have[r] = true // leaders ask only for replicas that have caught up
				}
				asked.NewEpochISR = append(asked.NewEpochISR,
					kmsg.AlterPartitionRequestTopicPartitionNewEpochISR{BrokerID: r, BrokerEpoch: c.registered(r)})
			}
			t.Partitions = append(t.Partitions, asked)
		}
		e.Topics = append(e.Topics, t)
	}
	c.ask(1, e)
}

// commitAll commits all proposals as one entry, checks the result, and reports it to the
// controller.
func (c *cluster) commitAll() {
	if len(c.queue) == 0 {
		return
	}
	var changes []metadata.Change
	var last uint64
	step := c.committed // the leader can change several times within an entry
	for _, p := range c.queue {
		changes = append(changes, p.Changes...)
		last = p.ID
		next, _, err := step.Apply(c.offset+1, c.epoch, p.Changes)
		if err != nil {
			c.t.Fatal(err)
		}
		c.followLeaders(step, next)
		step = next
	}
	c.queue = nil
	value := metadata.Encode(changes)
	c.log = append(append(c.log, value...), '\n')
	decoded, err := metadata.Decode(value)
	if err != nil {
		c.t.Fatal(err)
	}
	c.offset++
	next, _, err := c.committed.Apply(c.offset, c.epoch, decoded)
	if err != nil {
		c.t.Fatal(err)
	}
	c.check(c.committed, next)
	c.committed = next
	c.acknowledge()
	again, err := metadata.DecodeImage(next.Encode())
	if err != nil {
		c.t.Fatal(err)
	}
	if !bytes.Equal(again.Encode(), next.Encode()) {
		c.t.Fatalf("entry %d: a snapshot is not what the log adds up to", c.offset)
	}
	c.step(Committed{Proposal: last, Image: next})
}

// check fails the test if an image violates an invariant.
func (c *cluster) check(before, after *metadata.Image) {
	for _, t := range after.Topics() {
		was, _ := before.TopicByID(t.ID)
		for n := range t.Partitions {
			p := &t.Partitions[n]
			fail := func(what string) {
				c.t.Fatalf("entry %d: %s-%d: %s: %+v\nbrokers %+v", c.offset, t.Name, n, what, *p, after.Brokers())
			}
			if what := broken(after, p); what != "" {
				fail(what)
			}
			if was == nil || n >= len(was.Partitions) {
				continue
			}
			old := &was.Partitions[n]
			if len(old.Adding) > 0 && len(p.Adding) == 0 && containsAll(p.ISR, old.Adding) {
				c.seen.reassigned++
			}
			switch {
			case p.LeaderEpoch < old.LeaderEpoch || p.PartitionEpoch < old.PartitionEpoch:
				fail("an epoch goes back")
			case p.Leader != old.Leader && p.LeaderEpoch == old.LeaderEpoch:
				fail("a new leader in the old epoch")
			case p.PartitionEpoch == old.PartitionEpoch && (!slices.Equal(p.ISR, old.ISR) || !slices.Equal(p.ELR, old.ELR)):
				fail("a change without a new partition epoch")
			}
		}
	}
}

// followLeaders checks the partitions that a proposal changes.
func (c *cluster) followLeaders(before, after *metadata.Image) {
	for _, t := range after.Topics() {
		was, ok := before.TopicByID(t.ID)
		for n := range t.Partitions {
			p := &t.Partitions[n]
			at := partitionKey{t.ID, int32(n)}
			for id := range c.complete[at] {
				if !slices.Contains(p.Replicas, id) {
					delete(c.complete[at], id) // it deletes its log
				}
			}
			if ok && n < len(was.Partitions) {
				c.followLeader(at, &was.Partitions[n], p)
			}
		}
	}
}

// followLeader checks that a new leader has all acknowledged records. The other replicas copy them.
// Only a leader that was elected by comparison may have lost some.
func (c *cluster) followLeader(at partitionKey, old, p *metadata.Partition) {
	have, acknowledged := c.complete[at]
	if p.Leader < 0 && old.Leader >= 0 {
		c.seen.leaderless++
	}
	if p.Leader != old.Leader && p.Leader >= 0 {
		c.seen.leaders++
		switch {
		case slices.Contains(old.ELR, p.Leader):
			c.seen.fromELR++
		case len(old.LastKnownELR) > 0 && len(old.ISR)+len(old.ELR) == 0:
			c.seen.lastKnown++
			delete(c.complete, at)
			return
		}
		// If the broker is down, it loses the leadership when it registers.
		if acknowledged && c.running(p.Leader) && !have[p.Leader] {
			c.t.Fatalf("entry %d: %v: the new leader has not all that was acknowledged: %+v; before: %+v", c.offset, at, *p, *old)
		}
	}
}

// running reports whether a broker is up and registered.
func (c *cluster) running(id int32) bool {
	b, ok := c.committed.Broker(id)
	return ok && !c.nodes[id].down && b.Incarnation == c.nodes[id].incarnation
}

// broken returns what is wrong with a partition, or "".
func broken(image *metadata.Image, p *metadata.Partition) string {
	switch {
	case p.Leader >= 0 && !slices.Contains(p.ISR, p.Leader):
		return "the leader is not in sync"
	case p.Leader >= 0 && !image.Active(p.Leader):
		return "the leader is not active"
	case !containsAll(p.Replicas, p.ISR) || hasDuplicates(p.ISR) || hasDuplicates(p.Replicas):
		return "the in-sync replicas are not replicas, once each"
	case slices.ContainsFunc(p.ISR, func(id int32) bool { return slices.Contains(p.ELR, id) }):
		return "an eligible replica is in sync"
	case !containsAll(p.Replicas, p.ELR) || !containsAll(p.Replicas, p.LastKnownELR):
		return "an eligible replica is no replica"
	case !containsAll(p.Replicas, p.Adding) || !containsAll(p.Replicas, p.Removing):
		return "a reassignment of no replica"
	case slices.ContainsFunc(p.ISR, func(id int32) bool { return !image.Active(id) }):
		return "a broker that is not active is in sync"
	case p.Leader < 0 && slices.ContainsFunc(append(slices.Clone(p.ISR), p.ELR...), image.Active):
		return "there is no leader though one could lead"
	}
	return ""
}

func hasDuplicates(ids []int32) bool {
	return len(slices.Compact(slices.Sorted(slices.Values(ids)))) != len(ids)
}
