package group

import (
	"bytes"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
)

// Service handles the group APIs. It routes each request to the group's shard, converts between protocol versions,
// and merges the results of requests that span several groups. Each method calls respond exactly once. A Service is
// safe for concurrent use.
type Service struct {
	runtime    *coordinator.Runtime
	partitions func() int32
	cfg        Config
}

// NewService returns a service for the runtime's shards, which must also use cfg. partitions returns the partition
// count of `__consumer_offsets`.
func NewService(runtime *coordinator.Runtime, cfg Config, partitions func() int32) *Service {
	return &Service{runtime: runtime, partitions: partitions, cfg: cfg}
}

// do runs an event on the group's shard. It returns an error if the shard isn't available on this node.
func (s *Service) do(groupID string, event func(shard *Shard, now time.Time) coordinator.Result) *kerr.Error {
	n := s.partitions()
	if n <= 0 {
		return kerr.CoordinatorNotAvailable
	}
	return s.on(PartitionFor(groupID, n), event)
}

// isHome reports whether requests for a group go to the given partition. Leat 0.2 allowed adding partitions to the offsets
// topic, which left copies of groups in other partitions. No request can reach those copies, and they expire in time.
func (s *Service) isHome(partition int32, groupID string) bool {
	n := s.partitions()
	return n > 0 && PartitionFor(groupID, n) == partition
}

func (s *Service) on(partition int32, event func(shard *Shard, now time.Time) coordinator.Result) *kerr.Error {
	return coordinator.On(s.runtime, partition, event)
}

func (s *Service) JoinGroup(r *kmsg.JoinGroupRequest, clientID, clientHost string, respond func(*kmsg.JoinGroupResponse)) {
	if r.Version == 0 {
		r.RebalanceTimeoutMillis = r.SessionTimeoutMillis
	}
	for i := range r.Protocols {
		r.Protocols[i].Metadata = bytes.Clone(r.Protocols[i].Metadata)
	}
	answer := func(out *kmsg.JoinGroupResponse) {
		out.Version = r.Version
		if out.Protocol == nil && r.Version < 7 {
			out.Protocol = new(string) // not nullable in earlier versions
		}
		respond(out)
	}
	join := &JoinRequest{JoinGroupRequest: r, ClientID: clientID, ClientHost: clientHost}
	if err := s.do(r.Group, func(shard *Shard, now time.Time) coordinator.Result { return shard.Join(join, now, answer) }); err != nil {
		answer(joinError(err, r.MemberID))
	}
}

func (s *Service) SyncGroup(r *kmsg.SyncGroupRequest, respond func(*kmsg.SyncGroupResponse)) {
	answer := func(out *kmsg.SyncGroupResponse) {
		out.Version = r.Version
		respond(out)
	}
	// From version 5 on, the client must send the protocol that it expects (KIP-559).
	if r.Version >= 5 && (r.ProtocolType == nil || r.Protocol == nil) {
		answer(syncError(kerr.InconsistentGroupProtocol))
		return
	}
	if err := s.do(r.Group, func(shard *Shard, now time.Time) coordinator.Result { return shard.Sync(r, now, answer) }); err != nil {
		answer(syncError(err))
	}
}

func (s *Service) Heartbeat(r *kmsg.HeartbeatRequest, respond func(*kmsg.HeartbeatResponse)) {
	answer := func(err *kerr.Error) {
		out := r.ResponseKind().(*kmsg.HeartbeatResponse)
		out.ErrorCode = coordinator.Code(err)
		respond(out)
	}
	err := s.do(r.Group, func(shard *Shard, now time.Time) coordinator.Result {
		return refused(shard.Heartbeat(r.Group, r.MemberID, r.InstanceID, r.Generation, now), answer)
	})
	switch err {
	case nil:
	case kerr.CoordinatorLoadInProgress:
		answer(nil) // Kafka accepts heartbeats while it loads the partition
	default:
		answer(err)
	}
}

func (s *Service) LeaveGroup(r *kmsg.LeaveGroupRequest, respond func(*kmsg.LeaveGroupResponse)) {
	out := r.ResponseKind().(*kmsg.LeaveGroupResponse)
	leaving := r.Members
	if r.Version < 3 {
		leaving = []kmsg.LeaveGroupRequestMember{{MemberID: r.MemberID}}
	}
	if r.Group == "" {
		out.ErrorCode = kerr.InvalidGroupID.Code
		respond(out)
		return
	}
	answer := func(err *kerr.Error, errs []*kerr.Error) {
		switch {
		case err != nil:
			out.ErrorCode = err.Code
		case r.Version < 3:
			out.ErrorCode = coordinator.Code(errs[0])
		default:
			for i, l := range leaving {
				one := kmsg.NewLeaveGroupResponseMember()
				one.MemberID = l.MemberID
				one.InstanceID = l.InstanceID
				one.ErrorCode = coordinator.Code(errs[i])
				out.Members = append(out.Members, one)
			}
		}
		respond(out)
	}
	err := s.do(r.Group, func(shard *Shard, now time.Time) coordinator.Result {
		errs, result := shard.Leave(r.Group, leaving, now)
		return thenRespond(result, func(err *kerr.Error) { answer(err, errs) })
	})
	if err != nil {
		answer(err, nil)
	}
}

// thenRespond extends a result, so that it calls respond once its records are committed or refused.
func thenRespond(result coordinator.Result, respond func(*kerr.Error)) coordinator.Result {
	first := result.Done
	result.Done = func(now time.Time, err error) (next coordinator.Result) {
		if first != nil {
			next = first(now, err)
		}
		respond(errorOf(err))
		return next
	}
	return result
}

func (s *Service) DescribeGroups(r *kmsg.DescribeGroupsRequest, respond func(*kmsg.DescribeGroupsResponse)) {
	out := r.ResponseKind().(*kmsg.DescribeGroupsResponse)
	for _, id := range r.Groups {
		one := kmsg.NewDescribeGroupsResponseGroup()
		if err := s.do(id, func(shard *Shard, _ time.Time) coordinator.Result {
			one = shard.Describe(id)
			return coordinator.Result{}
		}); err != nil {
			one.ErrorCode = err.Code
		}
		one.Group = id
		if one.ErrorCode == kerr.GroupIDNotFound.Code {
			if r.Version < 6 {
				one.ErrorCode = 0
			} else {
				message := "Group " + id + " not found."
				one.ErrorMessage = &message
			}
		}
		out.Groups = append(out.Groups, one)
	}
	respond(out)
}

// PartitionFor returns the `__consumer_offsets` partition that stores a group.
func (s *Service) PartitionFor(group string, partitions int32) int32 {
	return PartitionFor(group, partitions)
}
