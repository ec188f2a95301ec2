package group

import (
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/metadata"
)

// States of a consumer-protocol group, in addition to Empty and Stable.
const (
	// Assigning means that the target assignment is older than the group epoch.
	Assigning State = "Assigning"
	// Reconciling means that some members have not reached their target assignment yet.
	Reconciling State = "Reconciling"
)

// A member sends these epochs when it leaves.
const (
	leaveEpoch       = -1
	leaveStaticEpoch = -2 // a static member that will return
)

// memberState is the progress of a member towards its target assignment.
type memberState int8

const (
	// memberStable means that the member has reached the target assignment for its epoch.
	memberStable memberState = 0
	// memberUnrevoked means that the member must revoke partitions before it can receive new ones.
	memberUnrevoked memberState = 1
	// memberUnreleased means that the member is waiting for other members to release partitions.
	memberUnreleased memberState = 2
)

// assignment is a set of partitions by topic. The partitions are sorted, and each topic has at
// least one. It is immutable.
type assignment map[metadata.UUID][]int32

func (a assignment) equal(b assignment) bool {
	return maps.EqualFunc(a, b, func(x, y []int32) bool { return slices.Equal(x, y) })
}

func (a assignment) has(p partitionID) bool {
	_, ok := slices.BinarySearch(a[p.topic], p.partition)
	return ok
}

// topics returns the topics in a fixed order.
func (a assignment) topics() []metadata.UUID {
	return slices.SortedFunc(maps.Keys(a), compareIDs)
}

func compareIDs(a, b metadata.UUID) int { return slices.Compare(a[:], b[:]) }

// subsetOf reports whether b contains all partitions of a.
func (a assignment) subsetOf(b assignment) bool {
	_, rest := a.split(b.has)
	return len(rest) == 0
}

// overlaps reports whether the two have a partition in common.
func (a assignment) overlaps(b assignment) bool {
	both, _ := a.split(b.has)
	return len(both) > 0
}

// split divides a into the partitions that match and the rest.
func (a assignment) split(matches func(partitionID) bool) (matching, rest assignment) {
	matching, rest = assignment{}, assignment{}
	for topic, partitions := range a {
		for _, p := range partitions {
			if matches(partitionID{topic, p}) {
				matching[topic] = append(matching[topic], p)
			} else {
				rest[topic] = append(rest[topic], p)
			}
		}
	}
	return matching, rest
}

// union returns the union of a and b, which must be disjoint.
func (a assignment) union(b assignment) assignment {
	all := assignment{}
	for _, from := range []assignment{a, b} {
		for topic, partitions := range from {
			all[topic] = append(slices.Clone(all[topic]), partitions...)
			slices.Sort(all[topic])
		}
	}
	return all
}

// partitionID identifies a partition by the id of its topic.
type partitionID struct {
	topic     metadata.UUID
	partition int32
}

// owners maps each partition to the member that holds it, or has yet to revoke it.
type owners map[partitionID]string

func (o owners) has(p partitionID) bool {
	_, ok := o[p]
	return ok
}

// consumerMember is the durable state of a member of a consumer-protocol group. It is immutable: to change a member,
// replace it with a modified copy.
type consumerMember struct {
	id                   string
	instanceID, rackID   *string
	clientID, clientHost string
	topics               []string // subscribed topics, sorted
	regex                string   // regular expression of subscribed topics, or empty
	rebalanceTimeout     time.Duration
	assignor             *string
	// classic is set if the member uses the classic protocol.
	classic *classicMember

	progress
	// left is when a static member left with the intent to return. It is taken from the time of the member's record.
	left time.Time
}

// progress says how far a member has come on the way to its target assignment. It is stored in a record of its own.
type progress struct {
	epoch, previousEpoch int32
	state                memberState
	assigned             assignment
	revoking             assignment // partitions that the member must revoke
}

// classicMember is additional state of a member that uses the classic protocol.
type classicMember struct {
	sessionTimeout time.Duration
	protocols      []Protocol
}

// sameMetadata reports whether m and other are equal, ignoring their epochs and assignments.
func (m *consumerMember) sameMetadata(other *consumerMember) bool {
	same := func(a, b *string) bool { return a == b || (a != nil && b != nil && *a == *b) }
	return same(m.instanceID, other.instanceID) && same(m.rackID, other.rackID) && m.clientID == other.clientID &&
		m.clientHost == other.clientHost && slices.Equal(m.topics, other.topics) && m.regex == other.regex &&
		m.rebalanceTimeout == other.rebalanceTimeout && same(m.assignor, other.assignor) && m.sameClassic(other)
}

func (m *consumerMember) sameClassic(other *consumerMember) bool {
	a, b := m.classic, other.classic
	if a == nil || b == nil {
		return a == b
	}
	return a.sessionTimeout == b.sessionTimeout && (&member{protocols: a.protocols}).sameProtocols(b.protocols)
}

// liveness is the part of a member's state that is not durable.
type liveness struct {
	expires  time.Time // when its session ends
	revokeBy time.Time // when it must have revoked its partitions, or zero
	// revokeEpoch is the member epoch to which revokeBy belongs.
	revokeEpoch int32
	// joinBy and syncBy are the deadlines of a member of the classic protocol for its next
	// JoinGroup and SyncGroup, or zero.
	joinBy, syncBy time.Time
	// describable holds the member's permissions as of its last heartbeat. It is only set for regex subscribers.
	describable Describable
}

// resolvedRegex is a regular expression with its matching topics.
type resolvedRegex struct {
	topics    []string // sorted
	version   int64    // metadata version in which the topics were matched
	timestamp int64    // when the topics were matched, in Unix milliseconds
}

// consumerState is the part of a consumer-protocol group that an [edit] works on.
type consumerState struct {
	epoch           int32
	assignmentEpoch int32
	metadataHash    int64 // hash of the subscribed topics' metadata, to detect changes that need a new assignment
	members         map[string]*consumerMember
	targets         map[string]assignment // by member id
	regexes         map[string]resolvedRegex
	owners          owners
}

// consumerGroup is the state of a group that uses the consumer protocol (KIP-848). Apart from alive, checked and
// assigned, its fields are only changed by Replay.
type consumerGroup struct {
	consumerState
	static instances

	alive map[string]*liveness // by member id
	// checked is the metadata version against which the subscriptions were last checked for topic changes.
	checked int64
	// assigned is when this coordinator last computed the target assignment.
	assigned time.Time
}

func newConsumerGroup() *consumerGroup {
	return &consumerGroup{members: map[string]*consumerMember{}, static: instances{}, targets: map[string]assignment{},
		regexes: map[string]resolvedRegex{}, owners: owners{}, alive: map[string]*liveness{}, checked: -1}
}

func (c *consumerGroup) state() State {
	switch {
	case len(c.members) == 0:
		return Empty
	case c.epoch > c.assignmentEpoch:
		return Assigning
	}
	for _, m := range c.members {
		if m.state != memberStable || m.epoch != c.assignmentEpoch {
			return Reconciling
		}
	}
	return Stable
}

func (c *consumerGroup) sortedIDs() []string { return slices.Sorted(maps.Keys(c.members)) }

// put adds a member, or replaces the one with the same id.
func (c *consumerGroup) put(m *consumerMember) {
	c.release(c.members[m.id])
	c.members[m.id] = m
	if m.instanceID != nil {
		c.static[*m.instanceID] = m.id
	}
	for _, a := range []assignment{m.assigned, m.revoking} {
		for topic, partitions := range a {
			for _, p := range partitions {
				c.owners[partitionID{topic, p}] = m.id
			}
		}
	}
}

// release removes a member as the owner of its partitions.
func (c *consumerGroup) release(m *consumerMember) {
	if m == nil {
		return
	}
	for _, a := range []assignment{m.assigned, m.revoking} {
		for topic, partitions := range a {
			for _, p := range partitions {
				if id := (partitionID{topic, p}); c.owners[id] == m.id {
					delete(c.owners, id)
				}
			}
		}
	}
}

func (c *consumerGroup) remove(id string) {
	m := c.members[id]
	if m == nil {
		return
	}
	c.release(m)
	delete(c.members, id)
	delete(c.alive, id)
	if m.instanceID != nil && c.static[*m.instanceID] == id {
		delete(c.static, *m.instanceID)
	}
}

// subscribed reports whether any member subscribes to the topic.
func (c *consumerGroup) subscribed(topic string) bool {
	for _, m := range c.members {
		if _, ok := slices.BinarySearch(m.topics, topic); ok {
			return true
		}
	}
	for _, r := range c.regexes {
		if _, ok := slices.BinarySearch(r.topics, topic); ok {
			return true
		}
	}
	return false
}

// assignorOf returns the assignor that the most members prefer, breaking ties by name. It returns "" if no member has
// a preference.
func assignorOf(members map[string]*consumerMember) string {
	votes := map[string]int{}
	for _, m := range members {
		if m.assignor != nil && *m.assignor != "" {
			votes[*m.assignor]++
		}
	}
	best := ""
	for _, name := range sortedKeys(votes) {
		if best == "" || votes[name] > votes[best] {
			best = name
		}
	}
	return best
}
