package group

import (
	"bytes"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Service handles the group APIs. It routes each request to the group's shard, converts between protocol versions,
// and merges the results of requests that span several groups. Each method calls respond exactly once. A Service is
// safe for concurrent use.
type Service struct {
	shards coordinator.Router[*Shard]
	cfg    Config
}

// NewService returns a service for the runtime's shards, which must also use cfg. partitions returns the partition
// count of `__consumer_offsets`.
func NewService(runtime *coordinator.Runtime, cfg Config, partitions func() int32) *Service {
	return &Service{shards: coordinator.Router[*Shard]{Runtime: runtime, TopicSize: partitions}, cfg: cfg}
}

// isHome reports whether requests for a group go to the given partition. Leat 0.2 allowed adding partitions to the offsets
// topic, which left copies of groups in other partitions. No request can reach those copies, and they expire in time.
func (s *Service) isHome(partition int32, groupID string) bool {
	home, _ := s.shards.Home(groupID)
	return home == partition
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
	s.shards.For(r.Group, func(shard *Shard, now time.Time) coordinator.Result {
		return shard.Join(join, now, answer)
	}, func(err *kerr.Error) { answer(joinError(err, r.MemberID)) })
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
	s.shards.For(r.Group, func(shard *Shard, now time.Time) coordinator.Result {
		return shard.Sync(r, now, answer)
	}, func(err *kerr.Error) { answer(syncError(err)) })
}

func (s *Service) Heartbeat(r *kmsg.HeartbeatRequest, respond func(*kmsg.HeartbeatResponse)) {
	answer := func(err *kerr.Error) {
		out := r.ResponseKind().(*kmsg.HeartbeatResponse)
		out.ErrorCode = wire.Code(err)
		respond(out)
	}
	s.shards.For(r.Group, func(shard *Shard, now time.Time) coordinator.Result {
		return refused(shard.Heartbeat(r.Group, r.MemberID, r.InstanceID, r.Generation, now), answer)
	}, func(err *kerr.Error) {
		if err == kerr.CoordinatorLoadInProgress {
			err = nil // Kafka accepts heartbeats while it loads the partition
		}
		answer(err)
	})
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
			out.ErrorCode = wire.Code(errs[0])
		default:
			for i, l := range leaving {
				one := kmsg.NewLeaveGroupResponseMember()
				one.MemberID = l.MemberID
				one.InstanceID = l.InstanceID
				one.ErrorCode = wire.Code(errs[i])
				out.Members = append(out.Members, one)
			}
		}
		respond(out)
	}
	s.shards.For(r.Group, func(shard *Shard, now time.Time) coordinator.Result {
		errs, result := shard.Leave(r.Group, leaving, now)
		return thenRespond(result, func(err *kerr.Error) { answer(err, errs) })
	}, func(err *kerr.Error) { answer(err, nil) })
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
		s.shards.For(id, func(shard *Shard, _ time.Time) coordinator.Result {
			one = shard.Describe(id)
			return coordinator.Result{}
		}, func(err *kerr.Error) { one.ErrorCode = err.Code })
		one.Group = id
		if one.ErrorCode == kerr.GroupIDNotFound.Code {
			if r.Version < 6 {
				one.ErrorCode = 0
			} else {
				one.ErrorMessage = wire.Messagef("Group %s not found.", id)
			}
		}
		out.Groups = append(out.Groups, one)
	}
	respond(out)
}
