package brokersim

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
)

// Batch is a record batch on its way to a partition.
type Batch struct {
	TopicPartition
	Data   record.Batch
	Offset int64 // base offset, set once the batch is accepted
}

// Deliver sends batches to the leaders of their partitions, once. It returns those that were not
// accepted, and one of the errors.
func (x *Client) Deliver(transactionalID *string, batches []*Batch) (left []*Batch, failure error) {
	byNode := map[int32][]*Batch{}
	for _, b := range batches {
		leader, ok := x.leader(b.TopicPartition)
		if !ok {
			left = append(left, b)
			failure = ErrUnreachable
			continue
		}
		byNode[leader] = append(byNode[leader], b)
	}
	for node := int32(1); node <= guestID; node++ {
		if len(byNode[node]) == 0 {
			continue
		}
		refused := x.deliverTo(node, transactionalID, byNode[node])
		for _, b := range byNode[node] {
			if err := refused[b.TopicPartition]; err != nil {
				delete(x.leaders, b.TopicPartition)
				left = append(left, b)
				if failure == nil || !kerr.IsRetriable(err) {
					failure = err
				}
			}
		}
	}
	return left, failure
}

// deliverTo sends batches to one node and returns the errors.
func (x *Client) deliverTo(node int32, transactionalID *string, batches []*Batch) map[TopicPartition]error {
	r := kmsg.NewPtrProduceRequest()
	r.SetVersion(12)
	r.TransactionID = transactionalID
	r.Acks = -1
	r.TimeoutMillis = 1000
	for _, b := range batches {
		q := kmsg.NewProduceRequestTopicPartition()
		q.Partition = b.Partition
		q.Records = append([]byte(nil), b.Data...)
		t := kmsg.NewProduceRequestTopic()
		t.Topic = b.Topic
		t.Partitions = append(t.Partitions, q)
		r.Topics = append(r.Topics, t)
	}
	refused := map[TopicPartition]error{}
	response, err := x.ask(node, r)
	if err != nil {
		for _, b := range batches {
			refused[b.TopicPartition] = err
		}
		return refused
	}
	for _, t := range response.(*kmsg.ProduceResponse).Topics {
		for _, q := range t.Partitions {
			if err := kerr.ErrorForCode(q.ErrorCode); err != nil {
				refused[TopicPartition{t.Topic, q.Partition}] = err
			}
			for _, b := range batches {
				if b.TopicPartition == (TopicPartition{t.Topic, q.Partition}) {
					b.Offset = q.BaseOffset
				}
			}
		}
	}
	return refused
}
