package group

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// MigrationPolicy is group.consumer.migration.policy: which groups can change their protocol while
// they have members.
type MigrationPolicy = string

// The migration policies. Their values match Kafka's.
const (
	// MigrateBoth allows Upgrade and Downgrade.
	MigrateBoth MigrationPolicy = "bidirectional"
	// Upgrade changes a classic group to the consumer protocol when a member with that protocol
	// joins.
	Upgrade MigrationPolicy = "upgrade"
	// Downgrade changes a group to the classic protocol when the last member with the consumer
	// protocol leaves and others remain.
	Downgrade MigrationPolicy = "downgrade"
	// NoMigration allows neither upgrades nor downgrades.
	NoMigration MigrationPolicy = "disabled"
)

// MigrationPolicies returns all policies.
func MigrationPolicies() []MigrationPolicy {
	return []MigrationPolicy{MigrateBoth, Upgrade, Downgrade, NoMigration}
}

// memberSubscription is the subscription of a member of the classic protocol.
type memberSubscription = kmsg.ConsumerMemberMetadata

// maxEmbedded is the size of the largest subscription or assignment that we decode. The limit is needed because the
// decoder allocates memory based on client-supplied lengths.
const maxEmbedded = 1 << 20

var errEmbedded = errors.New("cannot be decoded")

func readSubscription(b []byte) (*memberSubscription, error) {
	s := kmsg.NewConsumerMemberMetadata()
	if len(b) > maxEmbedded {
		return nil, errEmbedded
	}
	if err := s.ReadFrom(b); err != nil || s.Version < 0 {
		return nil, fmt.Errorf("subscription: %w", errEmbedded)
	}
	return &s, nil
}

// assignmentByID returns the assignment with topic ids instead of names. It leaves out missing
// topics.
func (e *edit) assignmentByID(owned []kmsg.ConsumerMemberMetadataOwnedPartition) assignment {
	topics := map[metadata.UUID][]int32{}
	for _, t := range owned {
		if known, ok := e.image.Topic(t.Topic); ok {
			topics[known.ID] = append(topics[known.ID], t.Partitions...)
		}
	}
	return assignmentOf(topics)
}

// classicAssignment encodes an assignment for a classic member, using the same format version as the member's
// subscription.
func (s *Shard) classicAssignment(m *consumerMember, a assignment) []byte {
	out := kmsg.NewConsumerMemberAssignment()
	if said, err := readSubscription(m.classic.protocols[0].Metadata); err == nil {
		out.Version = min(said.Version, 3)
	}
	for _, t := range a.described(s.cfg.Image()).TopicPartitions {
		out.Topics = append(out.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	return out.AppendTo(nil)
}

// upgrade starts an edit that converts a classic group to the consumer protocol. Each member keeps its generation and
// assignment, and goes on using the classic protocol until it rejoins with the consumer protocol. A group whose
// client-side assignor stores user data can't be upgraded, because the data would be lost.
func (s *Shard) upgrade(g *group, now time.Time) (*edit, *kerr.Error) {
	p := s.cfg.MigrationPolicy
	allowed := p == MigrateBoth || p == Upgrade
	if !allowed || g.protocolType != "consumer" || len(g.members) > int(s.cfg.ConsumerMaxSize) {
		return nil, wire.Errorf(kerr.GroupIDNotFound, "group %s uses the classic protocol and cannot be upgraded", g.id)
	}
	e := s.edit(g, now)
	e.own()
	e.epoch = g.generation
	e.assignmentEpoch = g.generation
	e.owners = owners{}
	e.add(coordinator.Record{Key: groupKey(g.id)})
	for _, m := range g.sorted() {
		upgraded, err := e.upgraded(g, m)
		if err != nil {
			return nil, wire.Errorf(kerr.GroupIDNotFound, "cannot upgrade group %s: member %s: %v", g.id, m.id, err)
		}
		e.members[m.id] = upgraded
		e.targets[m.id] = upgraded.assigned
	}
	for _, id := range sortedKeys(e.members) {
		e.add(memberRecord(g.id, e.members[id]))
	}
	e.metadataHash = e.hashTopics()
	e.add(epochRecord(g.id, e.epoch, e.metadataHash))
	for _, id := range sortedKeys(e.members) {
		e.add(targetOfRecord(g.id, id, e.targets[id]))
	}
	e.add(targetRecord(g.id, e.epoch))
	for _, id := range sortedKeys(e.members) {
		e.add(assignmentRecord(g.id, e.members[id]))
	}
	return e, nil
}

// upgraded converts a classic group's member to a consumerMember.
func (e *edit) upgraded(g *group, m *member) (*consumerMember, error) {
	protocol := g.protocol
	if protocol == "" {
		protocol = m.protocols[0].Name
	}
	said, err := readSubscription(m.metadata(protocol))
	if err != nil {
		return nil, err
	}
	var given kmsg.ConsumerMemberAssignment
	if len(m.assignment) > maxEmbedded || (len(m.assignment) > 0 && given.ReadFrom(m.assignment) != nil) {
		return nil, fmt.Errorf("assignment: %w", errEmbedded)
	}
	if len(said.UserData)+len(given.UserData) > 0 {
		return nil, errors.New("its client-side assignor stores user data, which would be lost")
	}
	topics := map[metadata.UUID][]int32{}
	for _, t := range given.Topics {
		known, ok := e.image.Topic(t.Topic)
		for _, p := range t.Partitions {
			if !ok || e.owners[partitionID{known.ID, p}] != "" {
				continue
			}
			topics[known.ID] = append(topics[known.ID], p)
			e.owners[partitionID{known.ID, p}] = m.id
		}
	}
	return &consumerMember{
		id: m.id, instanceID: m.instanceID, rackID: said.Rack, clientID: m.clientID, clientHost: m.clientHost,
		topics: slices.Compact(slices.Sorted(slices.Values(said.Topics))), rebalanceTimeout: m.rebalanceTimeout,
		classic:  &classicMember{m.sessionTimeout, m.protocols},
		progress: progress{epoch: g.generation, previousEpoch: g.generation, assigned: assignmentOf(topics)},
	}, nil
}

// fenceConsumers removes members. If all remaining members use the classic protocol, the group may
// become a classic one.
func (s *Shard) fenceConsumers(e *edit, ids []string) coordinator.Result {
	if !s.downgrades(e.group.consumer, ids, 0) {
		e.fence(ids...)
		return coordinator.Result{Records: e.records}
	}
	g := e.group
	c := e.group.consumer
	e.add(c.tombstones(g.id)...)
	s.becomeClassic(g, ids, e.now)
	value := g.value()
	value.Members = append(value.Members, placeholder(len(value.Members)))
	e.add(groupRecord(g.id, value))
	result := s.maybeRebalance(g, e.now)
	s.schedule(g)
	e.add(result.Records...)
	return s.undoIfTooLarge(g, c, coordinator.Result{Records: e.records})
}

// undoIfTooLarge extends the result of a downgrade, so that g becomes the consumer group c again if the records don't fit
// in a batch. After any other error the shard is discarded, so there is nothing to undo.
func (s *Shard) undoIfTooLarge(g *group, c *consumerGroup, result coordinator.Result) coordinator.Result {
	done := result.Done
	result.Done = func(now time.Time, err error) coordinator.Result {
		if errors.Is(err, coordinator.ErrTooLarge) {
			g.startOver(c)
			s.loadedConsumers(g, now)
		}
		if done == nil {
			return coordinator.Result{}
		}
		return done(now, err)
	}
	return result
}

// replaceAndDowngrade handles the case where the last consumer-protocol member is static and rejoins using the
// classic protocol. The group is converted to a classic group without disturbing the other members.
func (s *Shard) replaceAndDowngrade(g *group, held *consumerMember, r *JoinRequest, now time.Time, respond func(*kmsg.JoinGroupResponse)) coordinator.Result {
	c := g.consumer
	records := c.tombstones(g.id)
	in := *held
	in.classic = &classicMember{sessionTimeout: time.Duration(r.SessionTimeoutMillis) * time.Millisecond, protocols: r.Protocols}
	c.members[held.id] = &in
	s.becomeClassic(g, nil, now)
	c.members[held.id] = held
	g.recorded = g.value() // Join needs this record now, before it has been replayed
	records = append(records, groupRecord(g.id, g.recorded))
	result := s.Join(r, now, respond)
	result.Records = append(records, result.Records...)
	return s.undoIfTooLarge(g, c, result)
}

// downgrades reports whether the group can be converted to a classic group, once the members in gone have left and
// the given number of classic members have joined. At least one member must remain, and all members must use the
// classic protocol.
func (s *Shard) downgrades(c *consumerGroup, gone []string, joining int) bool {
	if p := s.cfg.MigrationPolicy; p != MigrateBoth && p != Downgrade {
		return false
	}
	left := joining
	for id, m := range c.members {
		switch leaves := slices.Contains(gone, id); {
		case leaves:
		case m.classic == nil:
			return false
		default:
			left++
		}
	}
	return left > 0 && left <= int(s.cfg.MaxSize)
}

// becomeClassic changes the group to the classic protocol without the members in gone. The group
// epoch becomes the generation, and the target assignments become the assignments.
func (s *Shard) becomeClassic(g *group, gone []string, now time.Time) {
	c := g.consumer
	g.consumer = nil
	g.protocolType = "consumer"
	g.generation = c.epoch
	for _, id := range c.sortedIDs() {
		m := c.members[id]
		if slices.Contains(gone, id) {
			continue
		}
		g.add(&member{
			id: id, instanceID: m.instanceID, clientID: m.clientID, clientHost: m.clientHost, sessionTimeout: m.classic.sessionTimeout,
			rebalanceTimeout: m.rebalanceTimeout, protocols: m.classic.protocols, assignment: s.classicAssignment(m, c.targets[id]),
			expires: now.Add(m.classic.sessionTimeout),
		})
	}
	g.protocol = g.choose()
	g.become(Stable, now)
}
