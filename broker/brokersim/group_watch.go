package brokersim

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	kafka "github.com/leatlog/leat/internal/kafka/client"
)

// Group is a consumer group whose committed offsets the simulator keeps fetching and checking.
type Group struct {
	checks  *groupChecks
	topics  []string
	classic bool // the group uses the classic protocol
	members int  // expected number of members when there are no faults
	watcher *Client
	seen    map[TopicPartition]kafka.Offset // the last known committed offsets
	state   string                          // the group's state, polled after healing
}

func (c *Cluster) watchGroup(name string, members int, topics ...string) *Group {
	g := &Group{checks: newGroupChecks(c, name), topics: topics, classic: c.s.Random.IntN(2) == 0, members: members, watcher: c.NewClient()}
	c.groups = append(c.groups, g)
	c.outside.Go(g.watch)
	return g
}

// Partitions returns the partitions that the group reads.
func (g *Group) Partitions() []TopicPartition { return PartitionsOf(g.topics) }

// PartitionsOf returns the partitions of topics that have two partitions each, as those of an app do.
func PartitionsOf(topics []string) (list []TopicPartition) {
	for _, topic := range topics {
		list = append(list, TopicPartition{topic, 0}, TopicPartition{topic, 1})
	}
	return list
}

func (g *Group) watch() {
	c := g.checks.c
	for {
		c.s.Sleep(c.s.Between(200*time.Millisecond, 1500*time.Millisecond))
		if offsets := g.watcher.fetchOffsets(g.checks, kmsg.NewOffsetFetchRequestGroup(), g.Partitions()); offsets != nil {
			g.seen = offsets
		}
		if c.healed {
			g.state = g.ask()
		}
	}
}

// ask returns the group's state. If the group has the wrong number of members, the result includes that number.
func (g *Group) ask() string {
	key := coordinated{groupKey, g.checks.group}
	response, err := g.watcher.askCoordinator(key, g.description())
	if err != nil {
		return err.Error()
	}
	var code int16
	var state string
	var members int
	switch r := response.(type) {
	case *kmsg.ConsumerGroupDescribeResponse:
		code = r.Groups[0].ErrorCode
		state = r.Groups[0].State
		members = len(r.Groups[0].Members)
	case *kmsg.DescribeGroupsResponse:
		code = r.Groups[0].ErrorCode
		state = r.Groups[0].State
		members = len(r.Groups[0].Members)
	}
	if failure := kerr.ErrorForCode(code); failure != nil {
		g.watcher.forget(key)
		return failure.Error()
	}
	if members != g.members {
		return fmt.Sprintf("%s with %d members", state, members)
	}
	return state
}

// description returns the request for the state of the group.
func (g *Group) description() kmsg.Request {
	if g.classic {
		r := kmsg.NewPtrDescribeGroupsRequest()
		r.SetVersion(5)
		r.Groups = []string{g.checks.group}
		return r
	}
	r := kmsg.NewPtrConsumerGroupDescribeRequest()
	r.SetVersion(1)
	r.Groups = []string{g.checks.group}
	return r
}

// settled reports whether the group is stable, each partition has a member, and all records are
// consumed.
func (g *Group) settled() bool {
	if g.state != "Stable" {
		return false
	}
	for _, tp := range g.Partitions() {
		if g.checks.leases[tp].until <= g.checks.c.s.now || g.seen[tp].Offset != g.checks.c.endOf(tp) {
			return false
		}
	}
	return true
}

// describe says what the group is waiting for.
func (g *Group) describe() string {
	text := fmt.Sprintf("\n  group %s: %s", g.checks.group, g.state)
	for _, tp := range g.Partitions() {
		text += fmt.Sprintf("\n    %v: held by %s until %v, committed %d of %d", tp, g.checks.leases[tp].member, g.checks.leases[tp].until, g.seen[tp].Offset, g.checks.c.checks.partition(tp).end)
	}
	return text
}

// endOf returns a partition's end offset on node 1. Call it only once all replicas have caught up.
func (c *Cluster) endOf(tp TopicPartition) int64 {
	t, ok := c.nodes[1].Log.Published().Topic(tp.Topic)
	if !ok {
		return -1
	}
	r, err := c.nodes[1].Replicas.Replica(t.ID, tp.Partition)
	if err != nil || r.Log() == nil {
		return -1
	}
	return r.Log().EndOffset()
}
