package sim

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
)

// outboxPatience is how long an outbox repeats a request before its outcome counts as unknown.
const outboxPatience = 3 * time.Second

// outbox is the producer of a stream processor. It collects records, and writes those of a commit
// and the consumed offsets in one transaction, with the second version of the protocol (KIP-890).
// After a method has returned false, the outbox must begin again.
type outbox struct {
	client    *client
	name      string // the transactional id
	id        int64
	epoch     int16
	sequences map[topicPartition]int32
	pending   map[topicPartition]*record.Builder
	order     []topicPartition // of the pending partitions
}

func (o *outbox) key() coordinated { return coordinated{transactionKey, o.name} }

// begin gets a producer id, which aborts the open transaction of the transactional id.
func (o *outbox) begin() bool {
	o.sequences, o.pending, o.order = map[topicPartition]int32{}, map[topicPartition]*record.Builder{}, nil
	return o.insist(func() error {
		r := kmsg.NewPtrInitProducerIDRequest()
		r.SetVersion(5)
		r.TransactionalID, r.TransactionTimeoutMillis = &o.name, int32(transactionTimeout/time.Millisecond)
		response, err := o.client.askCoordinator(o.key(), r)
		if err != nil {
			return err
		}
		answer := response.(*kmsg.InitProducerIDResponse)
		o.id, o.epoch = answer.ProducerID, answer.ProducerEpoch
		return o.client.coordinatorError(o.key(), answer.ErrorCode)
	})
}

// append adds a record.
func (o *outbox) append(tp topicPartition, timestamp int64, key, value []byte) {
	b := o.pending[tp]
	if b == nil {
		b = record.NewBuilder(record.CodecNone)
		o.pending[tp] = b
		o.order = append(o.order, tp)
	}
	b.Append(timestamp, key, value, nil)
}

// send writes the records that were added.
func (o *outbox) send() bool {
	var left []outgoing
	for _, tp := range o.order {
		b := o.pending[tp]
		b.SetProducer(o.id, o.epoch, o.sequences[tp])
		b.SetTransactional()
		left = append(left, outgoing{tp, b.Build(nil)})
		o.sequences[tp] += int32(b.Count())
	}
	clear(o.pending)
	o.order = nil
	return o.insist(func() (err error) {
		left, err = o.client.deliver(&o.name, left)
		return err
	})
}

// commitOffsets adds the offsets of a group member to the transaction.
func (o *outbox) commitOffsets(m *membership, offsets []committedOffset) bool {
	r := kmsg.NewPtrTxnOffsetCommitRequest()
	r.SetVersion(5)
	r.TransactionalID, r.ProducerID, r.ProducerEpoch = o.name, o.id, o.epoch
	r.Group, r.MemberID, r.InstanceID, r.Generation = m.checks.group, m.id, m.instance, m.epoch
	for _, c := range offsets {
		if n := len(r.Topics); n == 0 || r.Topics[n-1].Topic != c.topic {
			r.Topics = append(r.Topics, kmsg.TxnOffsetCommitRequestTopic{Topic: c.topic})
		}
		q := kmsg.NewTxnOffsetCommitRequestTopicPartition()
		q.Partition, q.Offset = c.partition, c.offset
		t := &r.Topics[len(r.Topics)-1]
		t.Partitions = append(t.Partitions, q)
	}
	return o.insist(func() error {
		response, err := o.client.askCoordinator(m.key(), r)
		if err != nil {
			return err
		}
		for _, t := range response.(*kmsg.TxnOffsetCommitResponse).Topics {
			for _, q := range t.Partitions {
				if failure := kerr.ErrorForCode(q.ErrorCode); failure != nil {
					o.client.forget(m.key())
					return failure
				}
			}
		}
		return nil
	})
}

// end commits the transaction.
func (o *outbox) end() bool {
	r := kmsg.NewPtrEndTxnRequest()
	r.SetVersion(5)
	r.TransactionalID, r.ProducerID, r.ProducerEpoch, r.Commit = o.name, o.id, o.epoch, true
	return o.insist(func() error {
		response, err := o.client.askCoordinator(o.key(), r)
		if err != nil {
			return err
		}
		answer := response.(*kmsg.EndTxnResponse)
		if err := o.client.coordinatorError(o.key(), answer.ErrorCode); err != nil {
			return err
		}
		o.id, o.epoch = answer.ProducerID, answer.ProducerEpoch
		clear(o.sequences)
		return nil
	})
}

// insist repeats a request after errors that are temporary.
func (o *outbox) insist(try func() error) bool {
	s := o.client.c.s
	for end := s.now + outboxPatience; s.now < end; s.sleep(s.between(5*time.Millisecond, 50*time.Millisecond)) {
		err := try()
		if err == nil {
			return true
		}
		if !again(err) {
			return false
		}
	}
	return false
}

// outgoing is a batch on its way to a partition.
type outgoing struct {
	topicPartition
	batch []byte
}

// deliver sends batches to the leaders of their partitions, once. It returns those that were not
// accepted, and one of the errors.
func (x *client) deliver(transactionalID *string, batches []outgoing) (left []outgoing, failure error) {
	byNode := map[int32][]outgoing{}
	for _, b := range batches {
		leader, ok := x.leader(b.topicPartition)
		if !ok {
			left, failure = append(left, b), errUnreachable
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
func (x *client) deliverTo(node int32, transactionalID *string, batches []outgoing) map[topicPartition]error {
	r := kmsg.NewPtrProduceRequest()
	r.SetVersion(12)
	r.TransactionID, r.Acks, r.TimeoutMillis = transactionalID, -1, 1000
	for _, b := range batches {
		q := kmsg.NewProduceRequestTopicPartition()
		q.Partition, q.Records = b.partition, append([]byte(nil), b.batch...)
		t := kmsg.NewProduceRequestTopic()
		t.Topic, t.Partitions = b.topic, append(t.Partitions, q)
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
		}
	}
	return refused
}
