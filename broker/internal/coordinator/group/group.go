package group

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/timerqueue"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// State is the state of a group.
type State string

// The group states, named as in Kafka.
const (
	Empty               State = "Empty"
	PreparingRebalance  State = "PreparingRebalance"
	CompletingRebalance State = "CompletingRebalance"
	Stable              State = "Stable"
	Dead                State = "Dead"
)

type group struct {
	id           string
	state        State
	stateSince   int64 // when the group entered its current state, in Unix milliseconds; durable
	generation   int32
	protocolType string
	protocol     string
	leader       string

	members map[string]*member
	static  instances
	pending map[string]time.Time // member ids that were issued but have not joined (KIP-394), with their deadlines
	joined  int64                // total joins so far; used to assign member.order
	// joining counts the members that are waiting for a JoinGroup response. supporters counts the members that support
	// each protocol. These counters save a join from scanning the whole group.
	joining    int
	supporters map[string]int
	// recorded is the value of the group's latest record, which is rewritten when a member leaves or a static member
	// restarts. It is nil if the group has never been stored.
	recorded *kmsg.GroupMetadataValue
	offsets  map[metadata.TopicPartition]Offset
	unstable map[metadata.TopicPartition]int // number of open transactions with a pending offset for each partition
	// unstableMetadata is the length of the longest metadata string seen on a pending transactional offset. It is used to
	// estimate the group's memory use.
	unstableMetadata int
	// consumer is set for a group of the consumer protocol. The fields above then describe an empty
	// group, except for the offsets.
	consumer *consumerGroup
	due      timerqueue.Item[*group] // the earliest deadline of the group

	// joinBy is when the join phase ends, or zero. When the first member joins an empty group, the group waits a little
	// for more members. During that wait, initial is set, and initialLeft is how much further the wait may be extended.
	joinBy      time.Time
	initial     bool
	initialLeft time.Duration
	newMember   bool // a member has joined since the initial wait began or was extended
	// syncBy is the deadline for the members' SyncGroup requests, or zero.
	syncBy time.Time
}

func newGroup(id string) *group {
	g := &group{
		id: id, state: Empty,
		members: map[string]*member{}, static: instances{}, pending: map[string]time.Time{}, offsets: map[metadata.TopicPartition]Offset{},
		unstable: map[metadata.TopicPartition]int{}, supporters: map[string]int{},
	}
	g.due.Value = g
	return g
}

// startOver discards everything but the group's offsets. g becomes the given consumer-protocol group or, if that is nil,
// an empty classic group. Classic members that are waiting for a response are told to rejoin.
func (g *group) startOver(consumer *consumerGroup) {
	for _, m := range g.sorted() {
		g.answerJoin(m, joinError(kerr.RebalanceInProgress, m.id))
		m.answerSync(syncError(kerr.RebalanceInProgress))
	}
	clear(g.members)
	clear(g.static)
	clear(g.supporters)
	clear(g.pending)
	g.recorded = nil
	g.joinBy = time.Time{}
	g.syncBy = time.Time{}
	g.initial = false
	g.consumer = consumer
	g.state = Empty
	g.generation = 0
	g.protocolType = ""
	g.protocol = ""
	g.leader = ""
}

// currentState returns the state of a group of either protocol.
func (g *group) currentState() State {
	if g.consumer != nil {
		return g.consumer.state()
	}
	return g.state
}

func (g *group) become(s State, now time.Time) {
	g.state = s
	g.stateSince = now.UnixMilli()
}

// sorted returns the members in the order in which they joined.
func (g *group) sorted() []*member {
	return slices.SortedFunc(maps.Values(g.members), func(a, b *member) int {
		return cmp.Or(cmp.Compare(a.order, b.order), strings.Compare(a.id, b.id))
	})
}

func (g *group) add(m *member) {
	m.order = g.joined
	g.joined++
	if len(g.members) == 0 {
		g.leader = m.id
	}
	g.members[m.id] = m
	g.countProtocols(m, 1)
	if m.instanceID != nil {
		g.static[*m.instanceID] = m.id
	}
}

// remove removes a member. The caller must already have answered the member's waiting requests.
func (g *group) remove(m *member) {
	delete(g.members, m.id)
	g.countProtocols(m, -1)
	if m.instanceID != nil && g.static[*m.instanceID] == m.id {
		delete(g.static, *m.instanceID)
	}
	if g.leader == m.id {
		g.leader = ""
		if rest := g.sorted(); len(rest) > 0 {
			g.leader = rest[0].id
		}
	}
}

// update copies the settings of a member from its JoinGroup request.
func (g *group) update(m *member, r *JoinRequest) {
	g.countProtocols(m, -1)
	m.protocols = r.Protocols
	g.countProtocols(m, 1)
	m.clientID = r.ClientID
	m.clientHost = r.ClientHost
	m.sessionTimeout = time.Duration(r.SessionTimeoutMillis) * time.Millisecond
	m.rebalanceTimeout = time.Duration(r.RebalanceTimeoutMillis) * time.Millisecond
}

// countProtocols adjusts the supporter count of each of m's protocols by change.
func (g *group) countProtocols(m *member, change int) {
	for i, p := range m.protocols {
		if slices.ContainsFunc(m.protocols[:i], func(earlier Protocol) bool { return earlier.Name == p.Name }) {
			continue // count a protocol once, even if the client lists it twice
		}
		g.supporters[p.Name] += change
		if g.supporters[p.Name] == 0 {
			delete(g.supporters, p.Name)
		}
	}
}

// common reports whether all members support a protocol.
func (g *group) common(p Protocol) bool { return g.supporters[p.Name] == len(g.members) }

// awaitJoin parks a member's JoinGroup request until answerJoin is called. The member must not already have a parked
// request.
func (g *group) awaitJoin(m *member, respond func(*kmsg.JoinGroupResponse)) {
	m.joining = respond
	g.joining++
}

// answerJoin responds to the member's waiting JoinGroup request, if any.
func (g *group) answerJoin(m *member, r *kmsg.JoinGroupResponse) {
	if answer := m.joining; answer != nil {
		m.joining = nil
		g.joining--
		answer(r)
	}
}

// rebalanceTimeout returns the longest rebalance timeout of the members. It can be zero, because
// clients choose it.
func (g *group) rebalanceTimeout() time.Duration {
	var longest time.Duration
	for _, m := range g.members {
		longest = max(longest, m.rebalanceTimeout)
	}
	return longest
}

// accepts reports whether a member with these protocols can join: it needs the protocol type of the
// group and a protocol that all members support.
func (g *group) accepts(protocolType string, protocols []Protocol) bool {
	if g.state == Empty {
		return protocolType != "" && len(protocols) > 0
	}
	return protocolType == g.protocolType && slices.ContainsFunc(protocols, g.common)
}

// choose picks the group's protocol. Each member votes for its favorite among the protocols that all members support.
// Ties are broken in favor of the member that joined first.
func (g *group) choose() string {
	votes := map[string]int{}
	var order []string
	for _, m := range g.sorted() {
		for _, p := range m.protocols {
			if g.common(p) {
				if votes[p.Name] == 0 {
					order = append(order, p.Name)
				}
				votes[p.Name]++
				break
			}
		}
	}
	best := ""
	for _, name := range order {
		if best == "" || votes[name] > votes[best] {
			best = name
		}
	}
	return best
}

// allJoined reports whether all members have joined.
func (g *group) allJoined() bool { return g.joining == len(g.members) && len(g.pending) == 0 }

// nextDeadline returns the earliest deadline of the group, or zero.
func (g *group) nextDeadline() time.Time {
	var next time.Time
	consider := func(times ...time.Time) {
		for _, t := range times {
			if !t.IsZero() && (next.IsZero() || t.Before(next)) {
				next = t
			}
		}
	}
	if g.consumer != nil {
		for _, l := range g.consumer.alive {
			consider(l.expires, l.revokeBy, l.joinBy, l.syncBy)
		}
	}
	consider(g.joinBy, g.syncBy)
	for _, m := range g.members {
		if !m.waiting() || m.isNew {
			consider(m.expires)
		}
	}
	for _, t := range g.pending {
		consider(t)
	}
	return next
}

// joinAnswer returns the JoinGroup response for a member of the current generation.
func (g *group) joinAnswer(m *member) *kmsg.JoinGroupResponse {
	protocolType, protocol := g.protocolType, g.protocol
	r := kmsg.NewPtrJoinGroupResponse()
	r.Generation = g.generation
	r.ProtocolType = &protocolType
	r.Protocol = &protocol
	r.LeaderID = g.leader
	r.MemberID = m.id
	if m.id == g.leader {
		for _, other := range g.sorted() {
			r.Members = append(r.Members, kmsg.JoinGroupResponseMember{MemberID: other.id, InstanceID: other.instanceID, ProtocolMetadata: other.metadata(g.protocol)})
		}
	}
	return r
}

// syncAnswer returns the SyncGroup response with the assignment of a member.
func (g *group) syncAnswer(m *member) *kmsg.SyncGroupResponse {
	protocolType, protocol := g.protocolType, g.protocol
	return &kmsg.SyncGroupResponse{ProtocolType: &protocolType, Protocol: &protocol, MemberAssignment: m.assignment}
}
