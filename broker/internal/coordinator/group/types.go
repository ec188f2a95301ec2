package group

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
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
	r.ErrorCode = wire.Code(err)
	r.MemberID = memberID
	return r
}

func syncError(err *kerr.Error) *kmsg.SyncGroupResponse {
	r := kmsg.NewPtrSyncGroupResponse()
	r.ErrorCode = wire.Code(err)
	return r
}

type Offset struct {
	Offset      int64
	LeaderEpoch int32
	Metadata    string
	// TopicID identifies the topic in which the offset was committed. It is zero if the record doesn't say.
	TopicID metadata.UUID
	// CommitTimestamp is the time of the commit in ms.
	CommitTimestamp int64
	// ExpireTimestamp is when the offset expires, in Unix milliseconds, or -1 to use the default retention.
	ExpireTimestamp int64

	// order numbers the shard's offset commits in log order, across all groups.
	order int64
}

type CommitRequest struct {
	GroupID, MemberID string
	InstanceID        *string
	Generation        int32
	// Old is set if the request version is below 9. Consumer-protocol members may not use those versions.
	Old bool
	// RetentionMillis is how long to keep the offsets, or -1 to use the default retention. Only request versions below 5
	// have this field.
	RetentionMillis int64
	Offsets         []PartitionOffset
	// Transaction is the transaction that commits the offsets, or nil.
	Transaction *coordinator.Transaction
}

type PartitionOffset struct {
	metadata.TopicPartition
	Offset
}
