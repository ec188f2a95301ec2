package sim

import (
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/broker/internal/coordinator/group"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// groupChecks remembers what the members of a group were told, and checks it (I6). The committed
// offset of a partition only grows: a member starts at the committed offset, and its coordinator
// refuses its commits once another member has the partition. So every answer must be at least the
// highest offset whose commit was acknowledged before the request.
type groupChecks struct {
	c         *Cluster
	group     string
	committed map[topicPartition]int64 // the highest acknowledged offset
	leases    map[topicPartition]lease
	claimed   map[string][]*claim // by instance id
}

// lease is the time for which the coordinator considers a member the owner of a partition. It is
// one session after the last heartbeat with a response. Responses of an old coordinator that does
// not know its successor do not count: the commits of the member fail then.
type lease struct {
	member string
	until  time.Duration
}

func newGroupChecks(c *Cluster, group string) *groupChecks {
	return &groupChecks{c: c, group: group, committed: map[topicPartition]int64{}, leases: map[topicPartition]lease{}, claimed: map[string][]*claim{}}
}

// holds stores the partitions that a member was assigned, and checks that no other member has them.
func (k *groupChecks) holds(member string, partitions []topicPartition, until time.Duration) {
	if until <= k.c.s.now {
		return // the response is too old
	}
	for _, tp := range partitions {
		if was, ok := k.leases[tp]; ok && was.member != member && was.until > k.c.s.now {
			k.c.fail("I6: members %s and %s of group %s both have %v, the first one until %v", was.member, member, k.group, tp, was.until)
		}
		k.leases[tp] = lease{member, until}
	}
}

// released stores that a member has given up a partition.
func (k *groupChecks) released(member string, tp topicPartition) {
	if k.leases[tp].member == member {
		delete(k.leases, tp)
	}
}

// promised returns the lowest offset that an answer to a request sent now may contain.
func (k *groupChecks) promised() map[topicPartition]int64 { return maps.Clone(k.committed) }

// acknowledged stores that a commit was acknowledged. promised is the result of promised from
// before the request.
func (k *groupChecks) acknowledged(member string, tp topicPartition, offset int64, promised map[topicPartition]int64) {
	k.c.stats.OffsetsCommitted++
	if offset < promised[tp] {
		k.c.fail("I6: member %s of group %s was allowed to commit %d for %v after %d was committed", member, k.group, offset, tp, promised[tp])
	}
	k.committed[tp] = max(k.committed[tp], offset)
}

// fetched checks a committed offset in a response, or -1 if there is none. promised is the result
// of promised from before the request.
func (k *groupChecks) fetched(who address, tp topicPartition, offset int64, promised map[topicPartition]int64) {
	k.c.stats.OffsetsFetched++
	if least, ok := promised[tp]; ok && offset < least {
		k.c.fail("I6: client %d got the committed offset of group %s: %d for %v, although %d was acknowledged", who, k.group, offset, tp, least)
	}
	if end := k.c.checks.partition(tp).end; offset > end {
		k.c.fail("I6: client %d got the committed offset of group %s: %d for %v, which ends at %d", who, k.group, offset, tp, end)
	}
}

// claim is a join that may replace a member with the same instance id.
type claim struct {
	sent time.Duration
	over time.Duration // after that it cannot arrive any more
}

// underWay is longer than any request takes to reach a coordinator.
const underWay = 10 * time.Second

// claims stores that a new member is about to join with an instance id. From the arrival of the
// request on, other members may get the partitions of its predecessor.
func (k *groupChecks) claims(instance string) *claim {
	maps.DeleteFunc(k.leases, func(_ topicPartition, l lease) bool { return l.member == instance })
	one := &claim{sent: k.c.s.now, over: k.c.s.now + underWay}
	k.claimed[instance] = append(k.claimed[instance], one)
	return one
}

// contested reports whether another member may have got an instance id after a time. It ignores the
// given claim.
func (k *groupChecks) contested(instance string, by *claim, since time.Duration) bool {
	return slices.ContainsFunc(k.claimed[instance], func(other *claim) bool { return other != by && other.over > since })
}

// replaced is called when a member was fenced because another one has its instance id. It checks
// that there is another one.
func (k *groupChecks) replaced(instance string, by *claim) {
	if !k.contested(instance, by, by.sent) {
		k.c.fail("I6: member %s of group %s was fenced, but no other member joined with its instance id", instance, k.group)
	}
}

// coordinatorship is an epoch in which a node coordinates a group.
type coordinatorship struct{ node, epoch int32 }

// groupCoordinator returns the coordinator of a group according to the newest metadata of any node.
func (c *Cluster) groupCoordinator(name string) coordinatorship {
	image := metadata.Empty()
	for id := int32(1); id <= guestID; id++ {
		if p := c.nodes[id].process; p != nil && p.Log.Image().Offset() > image.Offset() {
			image = p.Log.Image()
		}
	}
	t, ok := image.Topic(metadata.OffsetsTopic)
	if !ok {
		return coordinatorship{-1, -1}
	}
	p := &t.Partitions[group.PartitionFor(name, int32(len(t.Partitions)))]
	return coordinatorship{p.Leader, p.LeaderEpoch}
}
