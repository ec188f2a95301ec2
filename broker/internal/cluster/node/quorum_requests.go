package node

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/cluster/quorum"
	"github.com/leatlog/leat/broker/internal/scheduling"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// aboutQuorum reports whether a request is about the quorum: DescribeQuorum (KIP-595, KIP-836),
// AddRaftVoter or RemoveRaftVoter (KIP-853). The node that leads the quorum answers these.
func aboutQuorum(request kmsg.Request) bool {
	switch request.(type) {
	case *kmsg.DescribeQuorumRequest, *kmsg.AddRaftVoterRequest, *kmsg.RemoveRaftVoterRequest:
		return true
	}
	return false
}

// longestVoterWait bounds how long a new voter may take to catch up while a client waits for it.
const longestVoterWait = time.Minute

// quorumTimeout returns how long a client waits for the answer to a request about the quorum.
func quorumTimeout(request kmsg.Request) time.Duration {
	if r, ok := request.(*kmsg.AddRaftVoterRequest); ok {
		return min(time.Duration(max(0, r.TimeoutMillis))*time.Millisecond, longestVoterWait)
	}
	return controllerTimeout
}

// answerOnQuorum handles a request about the quorum. It responds with NOT_LEADER_OR_FOLLOWER if this node isn't the
// quorum leader.
func (n *Node) answerOnQuorum(request kmsg.Request) kmsg.Response {
	switch r := request.(type) {
	case *kmsg.DescribeQuorumRequest:
		return n.describeQuorum(r)
	case *kmsg.AddRaftVoterRequest:
		return n.changeVoters(request, r.ClusterID, r.VoterID, r.VoterDirectoryID, n.Quorum.AddVoter)
	case *kmsg.RemoveRaftVoterRequest:
		return n.changeVoters(request, r.ClusterID, r.VoterID, r.VoterDirectoryID, n.Quorum.RemoveVoter)
	}
	return wire.Refuse(request, kerr.InvalidRequest)
}

// refuse refuses a request and tells the client the reason.
func refuse(request kmsg.Request, err *kerr.Error, reason string) kmsg.Response {
	return wire.Refuse(request, wire.Errorf(err, "%s", reason))
}

// describeLeaderless answers with this node's own view of the members, for a quorum that has no leader.
func (n *Node) describeLeaderless(request *kmsg.DescribeQuorumRequest) kmsg.Response {
	status, ok := scheduling.Await(&n.cfg.Runtime, n.Quorum.Status)
	if !ok {
		return refuse(request, kerr.NotLeaderForPartition, "this node is stopping")
	}
	status.Leader = -1
	return n.quorumResponse(request, status)
}

func (n *Node) describeQuorum(request *kmsg.DescribeQuorumRequest) kmsg.Response {
	status, ok := scheduling.Await(&n.cfg.Runtime, n.Quorum.Status)
	if !ok || status.Leader != n.ID {
		return refuse(request, kerr.NotLeaderForPartition, fmt.Sprintf("node %d does not lead the quorum", n.ID))
	}
	return n.quorumResponse(request, status)
}

// quorumResponse describes the quorum. Without a leader it also sets LEADER_NOT_AVAILABLE, so that Kafka's tools don't
// mistake this node's view for the current state.
func (n *Node) quorumResponse(request *kmsg.DescribeQuorumRequest, status quorum.Status) kmsg.Response {
	response := request.ResponseKind().(*kmsg.DescribeQuorumResponse)
	for _, topic := range request.Topics {
		described := kmsg.DescribeQuorumResponseTopic{Topic: topic.Topic}
		for _, p := range topic.Partitions {
			one := kmsg.DescribeQuorumResponseTopicPartition{Partition: p.Partition, LeaderID: -1, LeaderEpoch: -1, HighWatermark: -1}
			if topic.Topic != metadata.ClusterTopic || p.Partition != 0 {
				one.ErrorCode = kerr.UnknownTopicOrPartition.Code
			} else {
				one.LeaderID = status.Leader
				one.LeaderEpoch = status.Epoch
				one.HighWatermark = status.End
				one.CurrentVoters = n.replicaStates(status.Voters)
				one.Observers = n.replicaStates(status.Learners)
				if status.Leader < 0 {
					one.ErrorCode = kerr.LeaderNotAvailable.Code
				}
			}
			described.Partitions = append(described.Partitions, one)
		}
		response.Topics = append(response.Topics, described)
	}
	for _, r := range status.Voters {
		listed := kmsg.DescribeQuorumResponseNode{NodeID: r.Node}
		address, _ := n.cfg.Membership.Address(r.Node)
		if host, text, err := net.SplitHostPort(address); err == nil {
			if port, err := strconv.ParseUint(text, 10, 16); err == nil {
				listed.Listeners = append(listed.Listeners, kmsg.DescribeQuorumResponseNodeListener{Name: InterNode, Host: host, Port: uint16(port)})
			}
		}
		response.Nodes = append(response.Nodes, listed)
	}
	return response
}

func (n *Node) replicaStates(replicas []quorum.ReplicaStatus) []kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
	now := n.cfg.Now()
	tick := n.cfg.Tick
	at := func(ticks int) int64 {
		if ticks < 0 {
			return -1
		}
		return now.Add(-time.Duration(ticks) * tick).UnixMilli()
	}
	var list []kmsg.DescribeQuorumResponseTopicPartitionReplicaState
	for _, r := range replicas {
		list = append(list, kmsg.DescribeQuorumResponseTopicPartitionReplicaState{ReplicaID: r.Node, ReplicaDirectoryID: r.Directory.ID(),
			LogEndOffset: r.End, LastFetchTimestamp: at(r.Heard), LastCaughtUpTimestamp: at(r.CaughtUp)})
	}
	return list
}

// changeVoters adds or removes a voter. If another change is in progress or the new voter hasn't caught up, it
// retries until the request times out.
func (n *Node) changeVoters(request kmsg.Request, cluster *string, node int32, directory [16]byte,
	change func(quorum.Replica, func(error))) kmsg.Response {
	if cluster != nil && *cluster != n.cfg.Membership.ClusterID() {
		return refuse(request, kerr.InconsistentClusterID, fmt.Sprintf("this is cluster %s", n.cfg.Membership.ClusterID()))
	}
	d, ok := quorum.DirectoryOf(directory)
	if !ok || node < 0 {
		return refuse(request, kerr.VoterNotFound, "no node has this id and directory id: DescribeQuorum lists the nodes")
	}
	_, removes := request.(*kmsg.RemoveRaftVoterRequest)
	for end := n.cfg.Now().Add(quorumTimeout(request)); ; {
		err, ok := scheduling.Await(&n.cfg.Runtime, func(done func(error)) { change(quorum.Replica{Node: node, Directory: d}, done) })
		again := errors.Is(err, quorum.ErrChangePending) || (!removes && (errors.Is(err, quorum.ErrLagging) || errors.Is(err, quorum.ErrNotMember)))
		switch {
		case !ok:
			return refuse(request, kerr.NotLeaderForPartition, "this node is stopping")
		case err == nil:
			return request.ResponseKind()
		case again && n.cfg.Now().Before(end) && n.cfg.Sleep(controllerPause):
		case again:
			return refuse(request, kerr.RequestTimedOut, err.Error())
		case errors.Is(err, quorum.ErrAlreadyVoter):
			return refuse(request, kerr.DuplicateVoter, err.Error())
		case errors.Is(err, quorum.ErrNotMember):
			return refuse(request, kerr.VoterNotFound, err.Error())
		case errors.Is(err, quorum.ErrLastVoter):
			return refuse(request, kerr.InvalidRequest, err.Error())
		default:
			return refuse(request, kerr.NotLeaderForPartition, err.Error())
		}
	}
}
