package group

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// ErrBadRecord means that a record in `__consumer_offsets` cannot be decoded.
var ErrBadRecord = errors.New("group: record cannot be decoded")

// The record versions that this package writes. Kafka 3 and 4.0 write the same versions, and every Kafka version can
// read them. Each key and value starts with its version as an int16.
const (
	offsetKeyVersion   = 1
	offsetValueVersion = 4
	groupKeyVersion    = 2
	groupValueVersion  = 3
)

func groupKey(id string) []byte {
	key := kmsg.GroupMetadataKey{Version: groupKeyVersion, Group: id}
	return key.AppendTo(nil)
}

func groupRecord(id string, value *kmsg.GroupMetadataValue) coordinator.Record {
	return coordinator.Record{Key: groupKey(id), Value: value.AppendTo(nil)}
}

// value returns a classic group's current state as the value of a record.
func (g *group) value() *kmsg.GroupMetadataValue {
	value := kmsg.NewGroupMetadataValue()
	value.Version = groupValueVersion
	value.ProtocolType = g.protocolType
	value.Generation = g.generation
	if g.protocol != "" {
		value.Protocol = &g.protocol
	}
	if g.leader != "" {
		value.Leader = &g.leader
	}
	value.CurrentStateTimestamp = g.stateSince
	for _, m := range g.sorted() {
		one := kmsg.NewGroupMetadataValueMember()
		one.MemberID = m.id
		one.InstanceID = m.instanceID
		one.ClientID = m.clientID
		one.ClientHost = m.clientHost
		one.RebalanceTimeoutMillis = int32(m.rebalanceTimeout.Milliseconds())
		one.SessionTimeoutMillis = int32(m.sessionTimeout.Milliseconds())
		one.Subscription = m.metadata(g.protocol)
		one.Assignment = m.assignment
		value.Members = append(value.Members, one)
	}
	return &value
}

// latestRecord returns a copy of the group's latest record. It has no members if the group has never been stored.
func (g *group) latestRecord() *kmsg.GroupMetadataValue {
	var value kmsg.GroupMetadataValue
	if g.recorded != nil {
		value = *g.recorded
		value.Members = slices.Clone(value.Members)
	}
	return &value
}

// withNewID returns the group's latest record, updated with static member m's new member ID. It returns nil if the
// record doesn't list m's instance ID.
func (g *group) withNewID(m *member) []coordinator.Record {
	value := g.latestRecord()
	at := slices.IndexFunc(value.Members, func(one kmsg.GroupMetadataValueMember) bool {
		return one.InstanceID != nil && *one.InstanceID == *m.instanceID
	})
	if at < 0 {
		return nil
	}
	if value.Leader != nil && *value.Leader == value.Members[at].MemberID {
		value.Leader = &m.id
	}
	value.Members[at].MemberID = m.id
	return []coordinator.Record{groupRecord(g.id, value)}
}

// withoutMembers returns the group's latest record, updated so that the next coordinator won't restore the given
// members. It returns nil if the record lists none of them.
func (g *group) withoutMembers(ids map[string]bool) []coordinator.Record {
	value := g.latestRecord()
	listed := false
	for i, m := range value.Members {
		if ids[m.MemberID] {
			value.Members[i] = placeholder(i)
			listed = true
		}
	}
	if !listed {
		return nil
	}
	return []coordinator.Record{groupRecord(g.id, value)}
}

// placeholder stands for a member that has left, at the given index in a record's members.
//
// A record can only describe a stable group. If it simply omitted a member, nobody would take over that member's
// partitions. The placeholder has an expired session, so it causes a rebalance when it is loaded.
func placeholder(index int) kmsg.GroupMetadataValueMember {
	return kmsg.GroupMetadataValueMember{MemberID: fmt.Sprint("left-", index)}
}

func offsetKey(groupID string, p metadata.TopicPartition) []byte {
	key := kmsg.OffsetCommitKey{Version: offsetKeyVersion, Group: groupID, Topic: p.Topic, Partition: p.Partition}
	return key.AppendTo(nil)
}

func offsetRecord(groupID string, p metadata.TopicPartition, o Offset) coordinator.Record {
	value := kmsg.NewOffsetCommitValue()
	value.Version = offsetValueVersion
	value.Offset = o.Offset
	value.LeaderEpoch = o.LeaderEpoch
	value.Metadata = o.Metadata
	value.TopicID = o.TopicID
	value.CommitTimestamp = o.CommitTimestamp
	if o.ExpireTimestamp >= 0 { // only version 1 has this field, and it has no leader epoch or topic ID
		value.Version = 1
		value.ExpireTimestamp = o.ExpireTimestamp
	}
	return coordinator.Record{Key: offsetKey(groupID, p), Value: value.AppendTo(nil)}
}

// Replay implements coordinator.Shard. Classic group records only restore state during loading. After that, the
// in-memory state is more complete than the records.
func (s *Shard) Replay(r coordinator.Record, at time.Time) error {
	if len(r.Key) < 2 {
		return fmt.Errorf("%w: a key of %d bytes", ErrBadRecord, len(r.Key))
	}
	s.replayCharge(r)
	switch version := int16(binary.BigEndian.Uint16(r.Key)); version {
	case 0, offsetKeyVersion:
		return s.replayOffset(r)
	case groupKeyVersion:
		return s.replayGroup(r)
	case epochKind, memberKind, targetKind, targetOfKind, assignmentKind, regexKind:
		return s.replayConsumer(version, r, at)
	}
	return nil // skip record types added by later versions
}

// IsOffset reports whether a record of the offsets topic commits or deletes an offset.
func IsOffset(key []byte) bool {
	return len(key) >= 2 && binary.BigEndian.Uint16(key) <= offsetKeyVersion
}

func (s *Shard) replayOffset(r coordinator.Record) error {
	groupID, p, o, err := ReadOffset(r)
	if err != nil {
		return err
	}
	if o == nil {
		if g := s.groups[groupID]; g != nil {
			delete(g.offsets, p)
			s.dropPending(g, p)
			s.forget(g)
		}
		return nil
	}
	s.offsetsReplayed++
	o.order = s.offsetsReplayed
	s.group(groupID).offsets[p] = *o
	return nil
}

// ReadOffset decodes the record of an offset. offset is nil for a tombstone.
func ReadOffset(r coordinator.Record) (groupID string, p metadata.TopicPartition, offset *Offset, err error) {
	var key kmsg.OffsetCommitKey
	if err := key.ReadFrom(r.Key); err != nil {
		return "", p, nil, fmt.Errorf("%w: key of an offset: %w", ErrBadRecord, err)
	}
	groupID = key.Group
	p = metadata.TopicPartition{Topic: key.Topic, Partition: key.Partition}
	if r.Value == nil {
		return groupID, p, nil, nil
	}
	value := kmsg.NewOffsetCommitValue()
	if err := wire.OffsetCommitValue.Decode(r.Value, &value); err != nil {
		return "", p, nil, fmt.Errorf("%w: offset of group %q: %w", ErrBadRecord, groupID, err)
	}
	o := Offset{
		Offset: value.Offset, LeaderEpoch: value.LeaderEpoch, Metadata: value.Metadata, TopicID: value.TopicID,
		CommitTimestamp: value.CommitTimestamp, ExpireTimestamp: value.ExpireTimestamp,
	}
	return groupID, p, &o, nil
}

func (s *Shard) replayGroup(r coordinator.Record) error {
	var key kmsg.GroupMetadataKey
	if err := key.ReadFrom(r.Key); err != nil {
		return fmt.Errorf("%w: key of a group: %w", ErrBadRecord, err)
	}
	if r.Value == nil {
		if g := s.groups[key.Group]; g != nil && g.consumer != nil {
			return nil // the tombstone is for the classic group that this group replaced
		} else if g != nil && len(g.members) == 0 {
			g.generation = 0
			g.protocolType = ""
			g.recorded = nil
			s.forget(g)
		} else if g != nil && !s.live {
			g.startOver(nil)
			s.forget(g)
		}
		return nil
	}
	value := kmsg.NewGroupMetadataValue()
	if err := wire.GroupMetadataValue.Decode(bytes.Clone(r.Value), &value); err != nil {
		return fmt.Errorf("%w: group %q: %w", ErrBadRecord, key.Group, err)
	}
	if !s.live {
		s.loadGroup(s.group(key.Group), &value)
	}
	if g := s.groups[key.Group]; g != nil {
		g.recorded = &value
	}
	return nil
}

// loadGroup restores a classic group from its record. It discards any consumer-protocol state, because a downgrade
// may have failed to append the tombstones for that state.
func (s *Shard) loadGroup(g *group, value *kmsg.GroupMetadataValue) {
	g.startOver(nil)
	g.protocolType = value.ProtocolType
	g.generation = value.Generation
	g.stateSince = value.CurrentStateTimestamp
	g.protocol = orEmpty(value.Protocol)
	for i := range value.Members {
		from := &value.Members[i]
		m := &member{
			id: from.MemberID, instanceID: from.InstanceID, clientID: from.ClientID, clientHost: from.ClientHost,
			sessionTimeout:   time.Duration(from.SessionTimeoutMillis) * time.Millisecond,
			rebalanceTimeout: time.Duration(from.RebalanceTimeoutMillis) * time.Millisecond,
			protocols:        []Protocol{{Name: g.protocol, Metadata: append([]byte(nil), from.Subscription...)}},
			assignment:       append([]byte(nil), from.Assignment...),
		}
		if value.Version < 1 {
			m.rebalanceTimeout = m.sessionTimeout
		}
		g.add(m)
		g.state = Stable
	}
	if value.Leader != nil && g.members[*value.Leader] != nil {
		g.leader = *value.Leader
	}
}

// forget removes the group from the shard if it has no state left.
func (s *Shard) forget(g *group) {
	if g.consumer == nil && g.state == Empty && len(g.members) == 0 && len(g.pending) == 0 && len(g.offsets) == 0 && len(g.unstable) == 0 && g.generation == 0 && s.groups[g.id] == g {
		g.state = Dead
		delete(s.groups, g.id)
		s.setAccount(g.id, account{})
	}
}
