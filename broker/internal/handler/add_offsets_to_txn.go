package handler

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// AddOffsetsToTxn (key 25), versions 0 to 4: adds the partition of `__consumer_offsets` for a group
// to a transaction (KIP-98). The topic is created if it does not exist.
func addOffsetsToTxn(h *Handler, request *wire.Request, body *kmsg.AddOffsetsToTxnRequest, respond wire.Responder) {
	answer := func(err *kerr.Error) {
		out := body.ResponseKind().(*kmsg.AddOffsetsToTxnResponse)
		out.ErrorCode = wire.Code(coordinator.Fenced(err, body.Version < 2))
		respond(wire.Response{Body: out})
	}
	topic, ok := h.Image().Topic(metadata.OffsetsTopic)
	switch {
	case body.TransactionalID == "":
		answer(kerr.InvalidRequest)
	case !ok || len(topic.Partitions) == 0:
		// No group has been used yet. Create the offsets topic and make the client retry.
		h.createInternalTopic(request, metadata.OffsetsTopic, func() { answer(kerr.CoordinatorNotAvailable) })
	default:
		partition := coordinator.PartitionFor(body.Group, int32(len(topic.Partitions)))
		h.Transactions.AddPartitions(&kmsg.AddPartitionsToTxnRequestTransaction{TransactionalID: body.TransactionalID, ProducerID: body.ProducerID, ProducerEpoch: body.ProducerEpoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: metadata.OffsetsTopic, Partitions: []int32{partition}}}}, false, answer)
	}
}
