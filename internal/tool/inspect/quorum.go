package inspect

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// QuorumMember is a member of the quorum.
type QuorumMember struct {
	Node      int32  `json:"node"`
	Directory string `json:"directory"`
	Role      string `json:"role"`
	End       int64  `json:"log_end_offset"`
	// Lag is a number of records, and the times are in milliseconds. -1 means that the leader does not know.
	Lag               int64 `json:"lag"`
	SinceLastHeard    int64 `json:"ms_since_last_heard"`
	SinceLastCaughtUp int64 `json:"ms_since_caught_up"`

	DirectoryID [16]byte `json:"-"`
}

// Quorum is the state of the metadata quorum.
type Quorum struct {
	Leader        int32          `json:"leader"`
	Epoch         int32          `json:"epoch"`
	HighWatermark int64          `json:"high_watermark"`
	Members       []QuorumMember `json:"members"`
}

// HasLeader reports whether the cluster has a controller. If it doesn't, q holds one broker's last known state.
func (q *Quorum) HasLeader() bool { return q.Leader >= 0 }

// DescribeQuorum fetches the quorum's state from its leader, or from any broker if there is no leader.
func DescribeQuorum(ctx context.Context, c *client.Client) (*Quorum, error) {
	request := kmsg.NewPtrDescribeQuorumRequest()
	request.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: metadata.ClusterTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	const action = "describe the quorum"
	answer, err := Ask(ctx, c.Controller(), action, request)
	if err != nil {
		return nil, err
	}
	response := answer.(*kmsg.DescribeQuorumResponse)
	if len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1 {
		return nil, errors.New(action + ": the response does not contain exactly one partition")
	}
	p := response.Topics[0].Partitions[0]
	leaderless := p.ErrorCode == kerr.LeaderNotAvailable.Code && len(p.CurrentVoters) > 0
	if err := AnswerError(action, p.ErrorCode, p.ErrorMessage); err != nil && !leaderless {
		return nil, err
	}
	d := &Quorum{Leader: p.LeaderID, Epoch: p.LeaderEpoch, HighWatermark: p.HighWatermark}
	end := int64(-1)
	for _, r := range p.CurrentVoters {
		if r.ReplicaID == p.LeaderID {
			end = r.LogEndOffset
		}
	}
	since := func(at int64) int64 {
		if at < 0 {
			return -1
		}
		return max(0, time.Now().UnixMilli()-at)
	}
	add := func(role string, r kmsg.DescribeQuorumResponseTopicPartitionReplicaState) {
		m := QuorumMember{r.ReplicaID, metadata.UUID(r.ReplicaDirectoryID).String(), role, r.LogEndOffset, -1,
			since(r.LastFetchTimestamp), since(r.LastCaughtUpTimestamp), r.ReplicaDirectoryID}
		if end >= 0 && m.End >= 0 {
			m.Lag = max(0, end-m.End)
		}
		d.Members = append(d.Members, m)
	}
	for _, r := range p.CurrentVoters {
		if r.ReplicaID == p.LeaderID {
			add("leader", r)
		} else {
			add("voter", r)
		}
	}
	for _, r := range p.Observers {
		add("observer", r)
	}
	return d, nil
}

// AnswerError converts a response's error code and message into an error prefixed with action. It returns nil if code
// is 0.
func AnswerError(action string, code int16, message *string) error {
	err := kerr.ErrorForCode(code)
	if err == nil {
		return nil
	}
	if message != nil && *message != "" {
		return fmt.Errorf("%s: %w: %s", action, err, *message)
	}
	return fmt.Errorf("%s: %w", action, err)
}

// Ask sends a request that has at most one item, and turns a refusal into an error like [AnswerError].
func Ask(ctx context.Context, to kmsg.Requestor, action string, request kmsg.Request) (kmsg.Response, error) {
	response, err := to.Request(ctx, request)
	if err != nil {
		return nil, err
	}
	return response, AnswerError(action, wire.Code(wire.ErrorOf(response)), wire.MessageOf(response))
}
