package brokersim

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// append sends a batch to the partition's leader, and returns its offset when all replicas in sync
// have it. After an error the client looks for the leader again.
func (x *Client) append(tp TopicPartition, version int16, transactionalID *string, batch []byte) (offset int64, err error) {
	leader, ok := x.leader(tp)
	if !ok {
		return -1, fmt.Errorf("%v has no known leader", tp)
	}
	defer func() {
		if err != nil {
			delete(x.leaders, tp)
		}
	}()
	r := kmsg.NewPtrProduceRequest()
	r.SetVersion(version)
	r.Acks = -1
	if x.leaderOnly {
		r.Acks = 1
	}
	r.TimeoutMillis = 1000
	r.TransactionID = transactionalID
	p := kmsg.NewProduceRequestTopicPartition()
	p.Partition = tp.Partition
	p.Records = append([]byte(nil), batch...)
	t := kmsg.NewProduceRequestTopic()
	t.Topic = tp.Topic
	t.Partitions = append(t.Partitions, p)
	r.Topics = append(r.Topics, t)
	response, err := x.ask(leader, r)
	if err != nil {
		return -1, err
	}
	answer := &response.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	return answer.BaseOffset, kerr.ErrorForCode(answer.ErrorCode)
}
