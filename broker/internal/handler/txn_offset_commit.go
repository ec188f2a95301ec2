package handler

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// TxnOffsetCommit (key 28), versions 0 to 6: commits the offsets of a group in a transaction
// (KIP-98), with the member and its generation since version 3 (KIP-447), and without
// AddOffsetsToTxn since version 5 (KIP-890). Version 6 uses topic ids.
func txnOffsetCommit(h *Handler, request *wire.Request, body *kmsg.TxnOffsetCommitRequest, respond wire.Responder) {
	response := wire.Refuse(body, kerr.UnknownTopicOrPartition).(*kmsg.TxnOffsetCommitResponse)
	c := offsetCommitOp{who: h.authorizer.Caller(request), topics: make([]kmsg.OffsetCommitRequestTopic, len(body.Topics)), byID: body.Version >= 6,
		respond: func() { respond(wire.Response{Body: response}) },
		code:    func(topic, partition int) *int16 { return &response.Topics[topic].Partitions[partition].ErrorCode }}
	for i, t := range body.Topics {
		c.topics[i].Topic = t.Topic
		c.topics[i].TopicID = t.TopicID
		for _, p := range t.Partitions {
			c.topics[i].Partitions = append(c.topics[i].Partitions, kmsg.OffsetCommitRequestTopicPartition{
				Partition: p.Partition, Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: p.Metadata})
		}
	}
	if len(body.Topics) == 0 {
		c.respond()
		return
	}
	enlist := func(partition int32, add bool, done func(*kerr.Error)) {
		h.Transactions.Enlist(&kmsg.AddPartitionsToTxnRequestTransaction{
			TransactionalID: body.TransactionalID, ProducerID: body.ProducerID, ProducerEpoch: body.ProducerEpoch, VerifyOnly: !add,
			Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: metadata.OffsetsTopic, Partitions: []int32{partition}}},
		}, func(each []*kerr.Error) { done(each[0]) })
	}
	h.commitOffsets(&c, body.Group, func(known []kmsg.OffsetCommitRequestTopic, done func(codes []int16)) {
		h.Groups.TxnOffsetCommit(body, known, enlist, done)
	})
}
