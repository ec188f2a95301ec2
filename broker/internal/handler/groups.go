package handler

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Groups is the group coordinator. Most handlers pass their requests on to it. Its methods return
// at once. They call respond exactly once with a response at the version of the request, possibly
// much later and on another goroutine. respond must not block.
type Groups interface {
	JoinGroup(r *kmsg.JoinGroupRequest, clientID, clientHost string, respond func(*kmsg.JoinGroupResponse))
	SyncGroup(r *kmsg.SyncGroupRequest, respond func(*kmsg.SyncGroupResponse))
	Heartbeat(r *kmsg.HeartbeatRequest, respond func(*kmsg.HeartbeatResponse))
	LeaveGroup(r *kmsg.LeaveGroupRequest, respond func(*kmsg.LeaveGroupResponse))
	// OffsetCommit gets only partitions that exist. It returns their error codes, in the order of the
	// request.
	OffsetCommit(r *kmsg.OffsetCommitRequest, respond func(codes []int16))
	// TxnOffsetCommit is OffsetCommit in a transaction. It uses topics instead of r.Topics. enlist
	// verifies that the transaction includes a partition of `__consumer_offsets`, or adds the
	// partition to it.
	TxnOffsetCommit(r *kmsg.TxnOffsetCommitRequest, topics []kmsg.OffsetCommitRequestTopic, enlist func(partition int32, add bool, done func(*kerr.Error)), respond func(codes []int16))
	OffsetFetch(r *kmsg.OffsetFetchRequest, respond func(*kmsg.OffsetFetchResponse))
	OffsetDelete(r *kmsg.OffsetDeleteRequest, respond func(*kmsg.OffsetDeleteResponse))
	// ConsumerGroupHeartbeat matches regular expressions only with topics for which describable is true.
	// It is nil without authorization.
	ConsumerGroupHeartbeat(r *kmsg.ConsumerGroupHeartbeatRequest, clientID, clientHost string, describable func(*metadata.Image, string) bool, respond func(*kmsg.ConsumerGroupHeartbeatResponse))
	ConsumerGroupDescribe(r *kmsg.ConsumerGroupDescribeRequest, respond func(*kmsg.ConsumerGroupDescribeResponse))
	DescribeGroups(r *kmsg.DescribeGroupsRequest, respond func(*kmsg.DescribeGroupsResponse))
	ListGroups(r *kmsg.ListGroupsRequest, respond func(*kmsg.ListGroupsResponse))
	DeleteGroups(r *kmsg.DeleteGroupsRequest, respond func(*kmsg.DeleteGroupsResponse))
	// Admit applies max.group.bytes to a request that can enlarge a group. It returns the error for the client, or nil.
	Admit(group string, client wire.Client, clientID string, r kmsg.Request) *kerr.Error
	// PartitionFor returns the partition of `__consumer_offsets` for a group.
	PartitionFor(group string, partitions int32) int32
}

// bodyOf converts a responder to a function for one type of response.
func bodyOf[R kmsg.Response](respond wire.Responder) func(R) {
	return func(r R) { respond(wire.Response{Body: r}) }
}

// byGroups serves an API that the group coordinator answers.
func byGroups[Q kmsg.Request, R kmsg.Response](answer func(Groups, Q, func(R))) serveFunc {
	return func(h *Handler, _ context.Context, request *wire.Request, respond wire.Responder) {
		answer(h.Groups, request.Body.(Q), bodyOf[R](respond))
	}
}
