package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Groups lists the cluster's groups, ordered by name. On error, it returns a partial result.
func (c *Client) Groups(ctx context.Context) ([]kadm.ListedGroup, error) {
	listed, err := Admin(c).ListGroups(ctx)
	if err != nil {
		return listed.Sorted(), fmt.Errorf("client: list groups: %w", c.closedOr(known(err)))
	}
	return listed.Sorted(), nil
}

// GroupDescription describes a consumer group.
type GroupDescription struct {
	Group, State string
	// Protocol is the assignor.
	Protocol    string
	Coordinator int32
	// Members are ordered by ID.
	Members []GroupMember
}

// GroupMember is a member of a described group.
type GroupMember struct {
	ID, InstanceID, ClientID, Host string
	Partitions                     []Partition
	// Joined and Assigned are the user data that the member sent and received. They are nil if the group uses the
	// consumer protocol (KIP-848).
	Joined, Assigned []byte
}

func newGroupMember(id string, instance *string, clientID, host string, assigned kadm.TopicsSet) GroupMember {
	m := GroupMember{ID: id, InstanceID: textOf(instance), ClientID: clientID, Host: host}
	assigned.Sorted().Each(func(topic string, partition int32) { m.Partitions = append(m.Partitions, Partition{topic, partition}) })
	return m
}

// DescribeGroup describes a group that uses either the classic or the consumer protocol (KIP-848). It returns
// [ErrUnknownGroup] if the group doesn't exist.
func (c *Client) DescribeGroup(ctx context.Context, group string) (*GroupDescription, error) {
	described, err := PastAbsent(func() (kadm.DescribedGroups, error) { return Admin(c).DescribeGroups(ctx, group) })
	if err != nil {
		return nil, fmt.Errorf("client: describe group %q: %w", group, c.closedOr(known(err)))
	}
	g, ok := described[group]
	switch {
	case !ok, g.State == "Dead", errors.Is(known(g.Err), ErrUnknownGroup):
		return c.describeConsumerGroup(ctx, group)
	case g.Err != nil:
		return nil, fmt.Errorf("client: describe group %q: %w", group, known(g.Err))
	}
	d := &GroupDescription{Group: group, State: g.State, Protocol: g.Protocol, Coordinator: g.Coordinator.NodeID}
	for i := range g.Members {
		m := &g.Members[i]
		partitions := make(kadm.TopicsSet)
		assigned, isAssigned := m.Assigned.AsConsumer()
		if isAssigned {
			for _, t := range assigned.Topics {
				partitions.Add(t.Topic, t.Partitions...)
			}
		}
		member := newGroupMember(m.MemberID, m.InstanceID, m.ClientID, m.ClientHost, partitions)
		if isAssigned {
			member.Assigned = assigned.UserData
		}
		if joined, ok := m.Join.AsConsumer(); ok {
			member.Joined = joined.UserData
		}
		d.Members = append(d.Members, member)
	}
	slices.SortFunc(d.Members, func(a, b GroupMember) int { return strings.Compare(a.ID, b.ID) })
	return d, nil
}

func (c *Client) describeConsumerGroup(ctx context.Context, group string) (*GroupDescription, error) {
	described, err := PastAbsent(func() (kadm.DescribedConsumerGroups, error) { return Admin(c).DescribeConsumerGroups(ctx, group) })
	g, ok := described[group]
	if err == nil && ok {
		err = g.Err
	}
	switch {
	case errors.Is(err, kerr.GroupIDNotFound), errors.Is(err, kerr.UnsupportedVersion), err == nil && !ok:
		return nil, fmt.Errorf("client: describe group %q: %w", group, ErrUnknownGroup)
	case err != nil:
		return nil, fmt.Errorf("client: describe group %q: %w", group, c.closedOr(known(err)))
	}
	d := &GroupDescription{Group: group, State: g.State, Protocol: g.AssignorName, Coordinator: g.Coordinator.NodeID}
	for i := range g.Members {
		m := &g.Members[i]
		d.Members = append(d.Members, newGroupMember(m.MemberID, m.InstanceID, m.ClientID, m.ClientHost, m.Assignment))
	}
	slices.SortFunc(d.Members, func(a, b GroupMember) int { return strings.Compare(a.ID, b.ID) })
	return d, nil
}

// DeleteGroups deletes groups and their offsets. It joins the per-group errors, including [ErrGroupNotEmpty] for a
// group that still has members.
func (c *Client) DeleteGroups(ctx context.Context, groups ...string) error {
	if err := checkNames(ctx, kmsg.ACLOperationDelete, kmsg.ACLResourceTypeGroup, groups...); err != nil {
		return err
	}
	responses, err := Admin(c).DeleteGroups(ctx, groups...)
	return joined(c, "delete group", err, responses.Sorted(), func(r kadm.DeleteGroupResponse) (string, error) { return r.Group, known(r.Err) })
}

// CommitOffsets commits offsets for a group without members, and creates the group if necessary. It returns
// [ErrGroupNotEmpty] if the group has members.
func (c *Client) CommitOffsets(ctx context.Context, group string, offsets map[Partition]Offset) error {
	if err := checkGroup(ctx, group); err != nil {
		return err
	}
	if len(offsets) == 0 {
		return nil
	}
	commit := make(kadm.Offsets)
	for p, o := range offsets {
		commit.Add(kadm.Offset{Topic: p.Topic, Partition: p.Partition, At: o.Offset, LeaderEpoch: o.LeaderEpoch, Metadata: o.Metadata})
	}
	responses, err := Admin(c).CommitOffsets(ctx, group, commit)
	if err == nil {
		err = responses.Error()
	}
	if errors.Is(err, kerr.UnknownMemberID) {
		err = fmt.Errorf("%w: %w", ErrGroupNotEmpty, err)
	} else {
		err = known(c.closedOr(err))
	}
	if err != nil {
		return fmt.Errorf("client: commit offsets of group %q: %w", group, err)
	}
	return nil
}

// RemoveInstance removes a static member from a group before its session ends. The member need not exist.
func (c *Client) RemoveInstance(ctx context.Context, group, instance, reason string) error {
	_, err := c.remove(ctx, group, fmt.Sprintf("instance %q", instance), kmsg.LeaveGroupRequestMember{InstanceID: &instance, Reason: &reason})
	return err
}

// RemoveMember removes a member from a group before its session ends, and reports whether it was a member.
func (c *Client) RemoveMember(ctx context.Context, group, member, reason string) (removed bool, err error) {
	return c.remove(ctx, group, fmt.Sprintf("member %q", member), kmsg.LeaveGroupRequestMember{MemberID: member, Reason: &reason})
}

// remove sends a LeaveGroup request for one member, which errors refer to by name.
func (c *Client) remove(ctx context.Context, group, name string, m kmsg.LeaveGroupRequestMember) (removed bool, err error) {
	if err := checkGroup(ctx, group); err != nil {
		return false, err
	}
	resp, err := c.call(ctx, c.kgo, &kmsg.LeaveGroupRequest{Group: group, MemberID: m.MemberID, Members: []kmsg.LeaveGroupRequestMember{m}})
	if err == nil && len(resp.Members) > 0 {
		err = codeError(resp.Members[0].ErrorCode)
	}
	if err != nil && !errors.Is(err, kerr.UnknownMemberID) {
		return false, fmt.Errorf("client: remove %s from group %q: %w", name, group, err)
	}
	return err == nil, nil
}
