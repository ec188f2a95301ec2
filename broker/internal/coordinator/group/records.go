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
	"github.com/leatlog/leat/internal/mutant"
)

// ErrBadRecord says that a record of `__consumer_offsets` cannot be decoded.
var ErrBadRecord = errors.New("group: record cannot be decoded")

// These are the versions of the records that this package writes: those of Kafka 3 and 4.0, which
// every Kafka version reads. The version is the first int16 of keys and values.
const (
	offsetKeyVersion   = 1
	offsetValueVersion = 3
	groupKeyVersion    = 2
	groupValueVersion  = 3
)

func groupKey(id string) []byte {
	key := kmsg.GroupMetadataKey{Version: groupKeyVersion, Group: id}
	return key.AppendTo(nil)
}

// groupRecord returns the record of the group.
func groupRecord(g *group, now time.Time) coordinator.Record {
	assignments := make(map[string][]byte, len(g.members))
	for _, m := range g.members {
		assignments[m.id] = m.assignment
	}
	return groupRecordWith(g, assignments, now)
}

// groupRecordWith returns the record of the group with other assignments.
func groupRecordWith(g *group, assignments map[string][]byte, now time.Time) coordinator.Record {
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
		one.Assignment = assignments[m.id]
		value.Members = append(value.Members, one)
	}
	return coordinator.Record{Key: groupKey(g.id), Value: value.AppendTo(nil)}
}

// note stores the value of the last record of the group for withNewID.
func (g *group) note(value []byte) {
	g.recorded = nil
	if len(g.static) > 0 {
		g.recorded = bytes.Clone(value)
	}
}

// withNewID returns the last record of the group with the current member id of a static member. It
// returns nil if that record does not have the instance id.
func (g *group) withNewID(m *member) []coordinator.Record {
	value := kmsg.NewGroupMetadataValue()
	if g.recorded == nil || mutant.Is(mutant.ReplacementForgotten) || value.ReadFrom(g.recorded) != nil {
		return nil
	}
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
	return []coordinator.Record{{Key: groupKey(g.id), Value: value.AppendTo(nil)}}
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
	value.CommitTimestamp = o.CommitTimestamp
	if o.ExpireTimestamp >= 0 { // only version 1 has this field, and it has no leader epoch
		value.Version = 1
		value.ExpireTimestamp = o.ExpireTimestamp
	}
	return coordinator.Record{Key: offsetKey(groupID, p), Value: value.AppendTo(nil)}
}

// Replay implements coordinator.Shard. After the shard was loaded, it ignores records of classic
// groups: their state in memory has more than the records.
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
	return nil // a type of a later version
}

func isOffset(key []byte) bool {
	return len(key) >= 2 && binary.BigEndian.Uint16(key) <= offsetKeyVersion
}

func (s *Shard) replayOffset(r coordinator.Record) error {
	groupID, p, o, err := readOffset(r)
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

// readOffset decodes the record of an offset. offset is nil for a tombstone.
func readOffset(r coordinator.Record) (groupID string, p metadata.TopicPartition, offset *Offset, err error) {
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
	if err := wire.OffsetCommitValue.Check(r.Value); err != nil {
		return "", p, nil, fmt.Errorf("%w: offset of group %q: %w", ErrBadRecord, groupID, err)
	}
	if err := value.ReadFrom(r.Value); err != nil {
		return "", p, nil, fmt.Errorf("%w: offset of group %q: %w", ErrBadRecord, groupID, err)
	}
	o := Offset{Offset: value.Offset, LeaderEpoch: value.LeaderEpoch, Metadata: value.Metadata, CommitTimestamp: value.CommitTimestamp, ExpireTimestamp: -1}
	if value.Version < 3 {
		o.LeaderEpoch = -1
	}
	if value.Version == 1 {
		o.ExpireTimestamp = value.ExpireTimestamp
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
			return nil // an older tombstone, of the classic group that this was
		} else if g != nil && len(g.members) == 0 {
			g.generation = 0
			g.protocolType = ""
			g.recorded = nil
			s.forget(g)
		} else if g != nil && !s.live {
			empty := newGroup(g.id)
			empty.offsets = g.offsets
			empty.unstable = g.unstable
			empty.unstableMetadata = g.unstableMetadata
			s.groups[g.id] = empty
			s.forget(empty)
		}
		return nil
	}
	if s.live {
		if g := s.groups[key.Group]; g != nil {
			g.note(r.Value)
		}
		return nil
	}
	value := kmsg.NewGroupMetadataValue()
	if err := wire.GroupMetadataValue.Check(r.Value); err != nil {
		return fmt.Errorf("%w: group %q: %w", ErrBadRecord, key.Group, err)
	}
	if err := value.ReadFrom(r.Value); err != nil {
		return fmt.Errorf("%w: group %q: %w", ErrBadRecord, key.Group, err)
	}
	g := s.group(key.Group)
	s.loadGroup(g, &value)
	g.note(r.Value)
	return nil
}

// loadGroup restores a classic group from its record. The log may lack the tombstones of the consumer
// protocol, if their append failed when the group changed its protocol.
func (s *Shard) loadGroup(g *group, value *kmsg.GroupMetadataValue) {
	g.consumer = nil
	g.removeAll()
	g.protocolType = value.ProtocolType
	g.generation = value.Generation
	g.stateSince = value.CurrentStateTimestamp
	g.protocol = ""
	g.leader = ""
	g.state = Empty
	if value.Protocol != nil {
		g.protocol = *value.Protocol
	}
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

// forget removes a group without any state.
func (s *Shard) forget(g *group) {
	if g.consumer == nil && g.state == Empty && len(g.members) == 0 && len(g.pending) == 0 && len(g.offsets) == 0 && len(g.unstable) == 0 && g.generation == 0 && s.groups[g.id] == g {
		g.state = Dead
		delete(s.groups, g.id)
		s.setAccount(g.id, account{})
	}
}
