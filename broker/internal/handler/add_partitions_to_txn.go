package handler

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/broker/internal/workqueue"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// AddPartitionsToTxn (key 24), versions 0 to 5: KIP-98. From version 4 on, brokers send it for
// several transactions at once, possibly only to verify them (KIP-890).
func addPartitionsToTxn(h *Handler, _ *wire.Request, body *kmsg.AddPartitionsToTxnRequest, respond wire.Responder) {
	out := body.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
	if body.Version < 4 {
		topics := make([]kmsg.AddPartitionsToTxnRequestTransactionTopic, len(body.Topics))
		for i, t := range body.Topics {
			topics[i] = kmsg.AddPartitionsToTxnRequestTransactionTopic(t)
		}
		one := kmsg.AddPartitionsToTxnRequestTransaction{TransactionalID: body.TransactionalID, ProducerID: body.ProducerID, ProducerEpoch: body.ProducerEpoch, Topics: topics}
		h.enlist(&one, body.Version, func(err *kerr.Error, each []*kerr.Error) {
			err = coordinator.Fenced(err, body.Version < 2)
			for _, t := range enlistedTopics(&one, err, each) {
				topic := kmsg.AddPartitionsToTxnResponseTopic{Topic: t.Topic}
				for _, p := range t.Partitions {
					topic.Partitions = append(topic.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition(p))
				}
				out.Topics = append(out.Topics, topic)
			}
			respond(wire.Response{Body: out})
		})
		return
	}
	out.Transactions = make([]kmsg.AddPartitionsToTxnResponseTransaction, len(body.Transactions))
	each := workqueue.Gather(len(body.Transactions), func() { respond(wire.Response{Body: out}) })
	for i := range body.Transactions {
		one := &body.Transactions[i]
		h.enlist(one, body.Version, func(err *kerr.Error, codes []*kerr.Error) {
			topics := enlistedTopics(one, err, codes)
			each(func() {
				out.Transactions[i] = kmsg.AddPartitionsToTxnResponseTransaction{TransactionalID: one.TransactionalID, Topics: topics}
			})
		})
	}
}

// enlist adds partitions to a transaction or verifies them. If one of them does not exist, none is
// added.
func (h *Handler) enlist(r *kmsg.AddPartitionsToTxnRequestTransaction, version int16, done func(err *kerr.Error, each []*kerr.Error)) {
	if r.TransactionalID == "" {
		done(kerr.InvalidRequest, nil)
		return
	}
	if r.VerifyOnly { // verifying adds nothing, so skip the check that the topics exist
		h.Transactions.VerifyPartitions(r, func(err *kerr.Error, each []*kerr.Error) {
			for i := range each {
				if each[i] == kerr.TransactionAbortable && version < 5 {
					each[i] = kerr.InvalidTxnState
				}
			}
			done(err, each)
		})
		return
	}
	wanted := make([]wantedTopic, len(r.Topics))
	for i := range r.Topics {
		wanted[i].name = r.Topics[i].Topic
		for _, p := range r.Topics[i].Partitions {
			wanted[i].highest = max(wanted[i].highest, p)
		}
	}
	h.whenKnown(wanted, func(image *metadata.Image) {
		var each []*kerr.Error
		for p := range metadata.Flatten(r.Topics) {
			err := kerr.OperationNotAttempted
			if topic, _ := image.Topic(p.Topic); topic.Partition(p.Partition) == nil {
				err = kerr.UnknownTopicOrPartition
			}
			each = append(each, err)
		}
		if slices.Contains(each, kerr.UnknownTopicOrPartition) {
			done(nil, each)
			return
		}
		h.Transactions.AddPartitions(r, version >= 4, func(err *kerr.Error) { done(err, nil) })
	})
}

// enlistedTopics builds the per-partition results of a response. If err is set, it applies to every partition.
func enlistedTopics(r *kmsg.AddPartitionsToTxnRequestTransaction, err *kerr.Error, each []*kerr.Error) []kmsg.AddPartitionsToTxnResponseTransactionTopic {
	var list []kmsg.AddPartitionsToTxnResponseTransactionTopic
	n := 0
	for _, t := range r.Topics {
		topic := kmsg.AddPartitionsToTxnResponseTransactionTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			one := kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{Partition: p, ErrorCode: wire.Code(err)}
			if err == nil && n < len(each) {
				one.ErrorCode = wire.Code(each[n])
			}
			n++
			topic.Partitions = append(topic.Partitions, one)
		}
		list = append(list, topic)
	}
	return list
}
