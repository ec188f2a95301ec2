package sim

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// outgoing is a batch on its way to a partition.
type outgoing struct {
	topicPartition
	batch   []byte
	records int
	offset  int64 // base offset, set once the batch is accepted
}

// deliver sends batches to the leaders of their partitions, once. It returns those that were not
// accepted, and one of the errors.
func (x *client) deliver(transactionalID *string, batches []*outgoing) (left []*outgoing, failure error) {
	byNode := map[int32][]*outgoing{}
	for _, b := range batches {
		leader, ok := x.leader(b.topicPartition)
		if !ok {
			left = append(left, b)
			failure = errUnreachable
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
			if err := refused[b.topicPartition]; err != nil {
				delete(x.leaders, b.topicPartition)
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
func (x *client) deliverTo(node int32, transactionalID *string, batches []*outgoing) map[topicPartition]error {
	r := kmsg.NewPtrProduceRequest()
	r.SetVersion(12)
	r.TransactionID = transactionalID
	r.Acks = -1
	r.TimeoutMillis = 1000
	for _, b := range batches {
		q := kmsg.NewProduceRequestTopicPartition()
		q.Partition = b.partition
		q.Records = append([]byte(nil), b.batch...)
		t := kmsg.NewProduceRequestTopic()
		t.Topic = b.topic
		t.Partitions = append(t.Partitions, q)
		r.Topics = append(r.Topics, t)
	}
	refused := map[topicPartition]error{}
	response, err := x.ask(node, r)
	if err != nil {
		for _, b := range batches {
			refused[b.topicPartition] = err
		}
		return refused
	}
	for _, t := range response.(*kmsg.ProduceResponse).Topics {
		for _, q := range t.Partitions {
			if err := kerr.ErrorForCode(q.ErrorCode); err != nil {
				refused[topicPartition{t.Topic, q.Partition}] = err
			}
			for _, b := range batches {
				if b.topicPartition == (topicPartition{t.Topic, q.Partition}) {
					b.offset = q.BaseOffset
				}
			}
		}
	}
	return refused
}
