package group

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Protocol is a protocol that a member supports, with its subscription.
type Protocol = kmsg.JoinGroupRequestProtocol

// JoinRequest is a JoinGroup request with its sender. The coordinator keeps the byte slices.
type JoinRequest struct {
	*kmsg.JoinGroupRequest
	ClientID, ClientHost string
}

// joinError returns the response to a member that cannot join.
func joinError(err *kerr.Error, memberID string) *kmsg.JoinGroupResponse {
	r := kmsg.NewPtrJoinGroupResponse()
	r.ErrorCode = coordinator.Code(err)
	r.MemberID = memberID
	return r
}

func syncError(err *kerr.Error) *kmsg.SyncGroupResponse {
	r := kmsg.NewPtrSyncGroupResponse()
	r.ErrorCode = coordinator.Code(err)
	return r
}

type Offset struct {
	Offset      int64
	LeaderEpoch int32
	Metadata    string
	// CommitTimestamp is the time of the commit in ms.
	CommitTimestamp int64
	// ExpireTimestamp is the time of the expiry in ms, or -1 for that of the group.
	ExpireTimestamp int64

	// order is the position in the log among the offsets of all groups.
	order int64
}

type CommitRequest struct {
	GroupID, MemberID string
	InstanceID        *string
	Generation        int32
	// Old reports that the version is below 9, which members of the consumer protocol do not use.
	Old bool
	// RetentionMillis is the retention time of the offsets, or -1 for that of the group. Only
	// clients below version 5 send it.
	RetentionMillis int64
	Offsets         []PartitionOffset
	// Transaction is the transaction that commits the offsets, or nil.
	Transaction *coordinator.Transaction
}

type PartitionOffset struct {
	metadata.TopicPartition
	Offset
}
