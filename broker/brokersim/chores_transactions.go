package brokersim

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// transactor returns a producer with the chore's transactional ID, which is about to begin its first transaction.
func (h *chore) transactor(second bool) *transactor {
	t := &transactor{client: h.client, id: h.name, second: second}
	t.begin()
	t.current = h.c.checks.transactions.begin(t.id, 1)
	return t
}

// fenceProducer fences a producer, half of the time in the middle of a transaction.
func (h *chore) fenceProducer() {
	t := h.transactor(false)
	if h.c.s.Chance(500) && t.produce(TopicPartition{transactedTopic, 0}) != nil {
		return
	}
	h.client.initTransactions(t.id, func(string) {})
	node := h.client.coordinators[coordinated{transactionKey, t.id}]
	h.promise(node, fmt.Sprintf("producer %d of %s is fenced in epoch %d", t.producerID, t.id, t.epoch), func(x *Client) verdict {
		zombie := *t
		zombie.client = x
		return mustRefuse(zombie.add(TopicPartition{transactedTopic, 1}))
	})
}

// abortTransaction aborts a transaction in its only partition, as an administrator does with a hanging transaction
// (KIP-664). The producer then commits. If a later leader lacked the abort, the records would become visible (I4).
func (h *chore) abortTransaction() {
	c := h.c
	tp := TopicPartition{transactedTopic, c.s.Random.Int32N(transactedPartitions)}
	t := h.transactor(false)
	if t.produce(tp) != nil {
		return
	}
	leader, ok := h.client.leader(tp)
	r := &kmsg.WriteTxnMarkersRequest{Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: t.producerID, ProducerEpoch: t.epoch,
		Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: tp.Topic, Partitions: []int32{tp.Partition}}}}}}
	if !ok || h.client.send(leader, r) != nil {
		return
	}
	c.struck(c.nodes[leader])
	c.s.Sleep(c.s.Between(0, time.Second))
	t.current = &transaction{} // the checks must go on expecting an abort
	_ = t.end(true)
}
