package handler

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Groups is the group coordinator, to which the group API handlers delegate. Its methods return immediately. They
// call respond exactly once, possibly much later and on another goroutine. The response has the same version as the
// request. respond must not block.
type Groups interface {
	JoinGroup(r *kmsg.JoinGroupRequest, clientID, clientHost string, respond func(*kmsg.JoinGroupResponse))
	SyncGroup(r *kmsg.SyncGroupRequest, respond func(*kmsg.SyncGroupResponse))
	Heartbeat(r *kmsg.HeartbeatRequest, respond func(*kmsg.HeartbeatResponse))
	LeaveGroup(r *kmsg.LeaveGroupRequest, respond func(*kmsg.LeaveGroupResponse))
	// OffsetCommit commits offsets for partitions that the caller has verified to exist. respond receives their error
	// codes in request order.
	OffsetCommit(r *kmsg.OffsetCommitRequest, respond func(codes []int16))
	// TxnOffsetCommit commits the offsets in topics as part of a transaction, ignoring r.Topics. It calls enlist to add
	// the group's `__consumer_offsets` partition to the transaction, or to verify that the partition was already added.
	TxnOffsetCommit(r *kmsg.TxnOffsetCommitRequest, topics []kmsg.OffsetCommitRequestTopic, enlist func(partition int32, add bool, done func(*kerr.Error)), respond func(codes []int16))
	OffsetFetch(r *kmsg.OffsetFetchRequest, respond func(*kmsg.OffsetFetchResponse))
	OffsetDelete(r *kmsg.OffsetDeleteRequest, respond func(*kmsg.OffsetDeleteResponse))
	// ConsumerGroupHeartbeat handles a consumer-protocol heartbeat. Regex subscriptions only match topics that
	// describable accepts. describable is nil if authorization is disabled.
	ConsumerGroupHeartbeat(r *kmsg.ConsumerGroupHeartbeatRequest, clientID, clientHost string, describable func(*metadata.Image, string) bool, respond func(*kmsg.ConsumerGroupHeartbeatResponse))
	ConsumerGroupDescribe(r *kmsg.ConsumerGroupDescribeRequest, respond func(*kmsg.ConsumerGroupDescribeResponse))
	DescribeGroups(r *kmsg.DescribeGroupsRequest, respond func(*kmsg.DescribeGroupsResponse))
	ListGroups(r *kmsg.ListGroupsRequest, respond func(*kmsg.ListGroupsResponse))
	DeleteGroups(r *kmsg.DeleteGroupsRequest, respond func(*kmsg.DeleteGroupsResponse))
	// Admit applies max.group.bytes to a request that can enlarge a group. It returns the error for the client, or nil.
	Admit(group string, client wire.Client, clientID string, r kmsg.Request) *kerr.Error
}

// bodyOf adapts a Responder to a callback that takes a concrete response type.
func bodyOf[R kmsg.Response](respond wire.Responder) func(R) {
	return func(r R) { respond(wire.Response{Body: r}) }
}

// byGroups serves an API that the group coordinator answers.
func byGroups[Q kmsg.Request, R kmsg.Response](answer func(Groups, Q, func(R))) serveFunc {
	return func(h *Handler, _ context.Context, request *wire.Request, respond wire.Responder) {
		answer(h.Groups, request.Body.(Q), bodyOf[R](respond))
	}
}
