package brokersim

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The chores commit offset 0 for transactedTopic, and tell their commits apart by the offset's metadata.
const (
	noCommit      = ""
	firstCommit   = "first"
	pendingCommit = "pending"
	resetCommit   = "reset"
)

func (h *chore) group() coordinated { return coordinated{groupKey, h.name} }

// commit returns a request that commits an offset without a member, as a reset does.
func (h *chore) commit(partition int32, label string) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Version: 8, Group: h.name, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{
		Topic: transactedTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: partition, LeaderEpoch: -1, Metadata: &label}},
	}}}
}

func (h *chore) offsetDeletion(partition int32) kmsg.Request {
	return &kmsg.OffsetDeleteRequest{Group: h.name, Topics: []kmsg.OffsetDeleteRequestTopic{{
		Topic: transactedTopic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: partition}},
	}}}
}

func (h *chore) groupDeletion() kmsg.Request {
	return &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{h.name}}
}

// tellGroup sends a request to the group's coordinator. It returns that node, and whether it acknowledged the request.
func (h *chore) tellGroup(request kmsg.Request) (node int32, ok bool) {
	_, err := h.client.tell(h.group(), request)
	return h.client.coordinators[h.group()], err == nil
}

// promiseOffset stores the promise that a partition keeps the commit with the given label.
func (h *chore) promiseOffset(by, partition int32, label string) {
	h.promise(by, fmt.Sprintf("group %s has the commit %q for partition %d", h.name, label, partition), func(x *Client) verdict {
		response, err := x.tell(h.group(), &kmsg.OffsetFetchRequest{Version: 7, Group: h.name,
			Topics: []kmsg.OffsetFetchRequestTopic{{Topic: transactedTopic, Partitions: []int32{partition}}}})
		switch {
		case err != nil:
			return unanswered
		case *response.(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0].Metadata != label:
			return broken
		}
		return kept
	})
}

// changeOffsets resets an offset, deletes it, or deletes its group. Half of the time, an earlier offset is pending in a
// transaction that commits afterwards.
func (h *chore) changeOffsets() {
	s := h.c.s
	if _, ok := h.tellGroup(h.commit(0, firstCommit)); !ok {
		return
	}
	var t *transactor
	if s.Chance(500) {
		t = h.transactor(s.Chance(500))
		if !h.commitInTransaction(t) {
			return
		}
	}
	s.Sleep(s.Between(0, 500*time.Millisecond))
	changes := []struct {
		request kmsg.Request
		leaves  string
	}{{h.commit(0, resetCommit), resetCommit}, {h.offsetDeletion(0), noCommit}, {h.groupDeletion(), noCommit}}
	change := changes[s.Random.IntN(len(changes))]
	node, ok := h.tellGroup(change.request)
	if !ok {
		return
	}
	h.promiseOffset(node, 0, change.leaves)
	if t != nil {
		s.Sleep(s.Between(0, time.Second))
		_ = t.end(true) // the promise holds however the transaction ends
	}
}

// commitInTransaction leaves an offset pending, and reports whether that was acknowledged.
func (h *chore) commitInTransaction(t *transactor) bool {
	r := &kmsg.TxnOffsetCommitRequest{Version: 5, TransactionalID: t.id, Group: h.name, ProducerID: t.producerID, ProducerEpoch: t.epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: transactedTopic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{LeaderEpoch: -1, Metadata: new(pendingCommit)}},
		}}}
	if !t.second {
		r.Version = 3
		add := &kmsg.AddOffsetsToTxnRequest{Version: 3, TransactionalID: t.id, Group: h.name, ProducerID: t.producerID, ProducerEpoch: t.epoch}
		if _, err := h.client.tell(coordinated{transactionKey, t.id}, add); err != nil {
			return false
		}
	}
	_, ok := h.tellGroup(r)
	return ok
}

// deleteAtFormerCoordinator waits for the group's coordinator to change, and commits an offset there. It then asks the
// former coordinator, which may not have noticed the change, to delete the offset or the group.
func (h *chore) deleteAtFormerCoordinator() {
	c := h.c
	former, err := h.client.findCoordinator(h.group())
	if err != nil {
		return
	}
	deletion := h.groupDeletion()
	if c.s.Chance(500) {
		deletion = h.offsetDeletion(1)
		if h.client.send(former, h.commit(0, firstCommit)) != nil { // makes the group exist
			return
		}
	}
	current := former
	for current == former || current < 0 {
		if c.healed {
			return
		}
		c.s.Sleep(100 * time.Millisecond)
		current = c.groupCoordinator(h.name).node
	}
	c.s.Sleep(c.s.Between(0, 200*time.Millisecond)) // the new coordinator has to load its groups
	if h.client.send(current, h.commit(1, firstCommit)) != nil {
		return
	}
	// Tools take GROUP_ID_NOT_FOUND to mean that an earlier attempt has succeeded.
	if err := h.client.send(former, deletion); err == nil || err == kerr.GroupIDNotFound {
		h.promiseOffset(former, 1, noCommit)
	}
}

// removeMember removes a classic member while another member is joining. The newcomer never finishes the rebalance, so
// no assignment is stored afterwards.
func (h *chore) removeMember() {
	s := h.c.s
	var instance *string
	if s.Chance(500) {
		instance = new("static")
	}
	response, err := h.client.tell(h.group(), h.join(instance))
	if err != nil {
		return
	}
	member := response.(*kmsg.JoinGroupResponse)
	node, ok := h.tellGroup(&kmsg.SyncGroupRequest{Version: 3, Group: h.name, Generation: member.Generation, MemberID: member.MemberID, InstanceID: instance})
	if !ok {
		return
	}
	h.c.outside.Go(func() { _ = h.auditor.send(node, h.join(nil)) })
	s.Sleep(s.Between(0, 100*time.Millisecond))
	leaving := kmsg.LeaveGroupRequestMember{InstanceID: instance}
	if instance == nil {
		leaving.MemberID = member.MemberID
	}
	node, ok = h.tellGroup(&kmsg.LeaveGroupRequest{Version: 4, Group: h.name, Members: []kmsg.LeaveGroupRequestMember{leaving}})
	if !ok {
		return
	}
	commit := h.commit(0, firstCommit)
	commit.Generation = member.Generation
	commit.MemberID = member.MemberID
	commit.InstanceID = instance
	h.promise(node, fmt.Sprintf("member %s has left group %s", member.MemberID, h.name), func(x *Client) verdict {
		_, err := x.tell(h.group(), commit)
		return mustRefuse(err)
	})
}

// join returns the request of a member whose session outlasts the run.
func (h *chore) join(instance *string) kmsg.Request {
	const patience = int32(20 * time.Minute / time.Millisecond)
	r := &kmsg.JoinGroupRequest{Version: 5, Group: h.name, InstanceID: instance, SessionTimeoutMillis: patience, RebalanceTimeoutMillis: patience,
		ProtocolType: "chore", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "idle"}}}
	if instance == nil {
		r.Version = 3 // the last version in which a dynamic member joins with one request
	}
	return r
}
