package brokersim

import (
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// groupChecks checks the responses that a group's members receive (I6).
//
// A partition's committed offset can only grow, because each owner starts at the committed offset, and the
// coordinator rejects commits from previous owners. A fetched offset must therefore be at least the highest offset
// that was acknowledged before the request was sent.
type groupChecks struct {
	c         *Cluster
	group     string
	committed map[TopicPartition]int64 // the highest acknowledged offset
	leases    map[TopicPartition]lease
	claimed   map[string][]*claim // by instance id
	commits   []groupCommit
}

// groupCommit is an acknowledged offset commit.
type groupCommit struct {
	TopicPartition
	offset int64
	at     time.Duration
}

// lease is a period during which the coordinator must regard a member as a partition's owner. It ends one session
// timeout after the last acknowledged heartbeat. Responses from a stale coordinator don't extend it, since commits
// sent to that coordinator would fail.
type lease struct {
	member string
	until  time.Duration
}

func newGroupChecks(c *Cluster, group string) *groupChecks {
	return &groupChecks{c: c, group: group, committed: map[TopicPartition]int64{}, leases: map[TopicPartition]lease{}, claimed: map[string][]*claim{}}
}

// holds records that a member owns the given partitions, and checks that no other member does.
func (k *groupChecks) holds(member string, partitions []TopicPartition, until time.Duration) {
	if until <= k.c.s.now {
		return // the lease expired before the response arrived
	}
	for _, tp := range partitions {
		if was, ok := k.leases[tp]; ok && was.member != member && was.until > k.c.s.now {
			k.c.Fail("I6: members %s and %s of group %s both have %v, the first one until %v", was.member, member, k.group, tp, was.until)
		}
		k.leases[tp] = lease{member, until}
	}
}

// released records that a member has given up a partition.
func (k *groupChecks) released(member string, tp TopicPartition) {
	if k.leases[tp].member == member {
		delete(k.leases, tp)
	}
}

// promised returns a snapshot of the acknowledged offsets. No request sent from now on may observe lower offsets.
func (k *groupChecks) promised() map[TopicPartition]int64 { return maps.Clone(k.committed) }

// acknowledged records and checks an acknowledged commit. promised holds the offsets that had been acknowledged
// before the request was sent.
func (k *groupChecks) acknowledged(member string, tp TopicPartition, offset int64, promised map[TopicPartition]int64) {
	k.c.stats.OffsetsCommitted++
	if offset < promised[tp] {
		k.c.Fail("I6: member %s of group %s was allowed to commit %d for %v after %d was committed", member, k.group, offset, tp, promised[tp])
	}
	k.committed[tp] = max(k.committed[tp], offset)
	k.commits = append(k.commits, groupCommit{tp, offset, k.c.s.now})
}

// fetched checks an offset returned by OffsetFetch, where -1 means no offset. promised holds the offsets that had
// been acknowledged before the request was sent.
func (k *groupChecks) fetched(who address, tp TopicPartition, offset int64, promised map[TopicPartition]int64) {
	k.c.stats.OffsetsFetched++
	if least, ok := promised[tp]; ok && offset < least {
		k.c.Fail("I6: client %d got the committed offset of group %s: %d for %v, although %d was acknowledged", who, k.group, offset, tp, least)
	}
	if end := k.c.checks.partition(tp).end; offset > end {
		k.c.Fail("I6: client %d got the committed offset of group %s: %d for %v, which ends at %d", who, k.group, offset, tp, end)
	}
}

// claim is a join that may replace a member with the same instance id.
type claim struct {
	sent time.Duration
	over time.Duration // the latest time at which the request can arrive
}

// underWay is longer than any request takes to reach a coordinator.
const underWay = 10 * time.Second

// claims records that a new member is about to join with an instance ID. The predecessor's leases end now, because
// its partitions may be reassigned as soon as the request arrives.
func (k *groupChecks) claims(instance string) *claim {
	maps.DeleteFunc(k.leases, func(_ TopicPartition, l lease) bool { return l.member == instance })
	one := &claim{sent: k.c.s.now, over: k.c.s.now + underWay}
	k.claimed[instance] = append(k.claimed[instance], one)
	return one
}

// contested reports whether a claim other than the given one may have taken over the instance ID after the given time.
func (k *groupChecks) contested(instance string, by *claim, since time.Duration) bool {
	return slices.ContainsFunc(k.claimed[instance], func(other *claim) bool { return other != by && other.over > since })
}

// replaced is called when a member receives FENCED_INSTANCE_ID. It checks that another member really did claim the
// instance ID.
func (k *groupChecks) replaced(instance string, by *claim) {
	if !k.contested(instance, by, by.sent) {
		k.c.Fail("I6: member %s of group %s was fenced, but no other member joined with its instance id", instance, k.group)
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
	p := &t.Partitions[coordinator.PartitionFor(name, int32(len(t.Partitions)))]
	return coordinatorship{p.Leader, p.LeaderEpoch}
}
