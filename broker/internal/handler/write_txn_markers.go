package handler

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/workqueue"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// WriteTxnMarkers (key 27), versions 1 and 2: coordinators end transactions in the partitions of
// this broker (KIP-98, KIP-1228), and administrators abort hanging ones (KIP-664).
func writeTxnMarkers(h *Handler, _ *wire.Request, body *kmsg.WriteTxnMarkersRequest, respond wire.Responder) {
	out := body.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
	n := 0
	out.Markers = make([]kmsg.WriteTxnMarkersResponseMarker, len(body.Markers))
	for i, m := range body.Markers {
		out.Markers[i] = kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID, Topics: make([]kmsg.WriteTxnMarkersResponseMarkerTopic, len(m.Topics))}
		for j, t := range m.Topics {
			n += len(t.Partitions)
			out.Markers[i].Topics[j] = kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic, Partitions: make([]kmsg.WriteTxnMarkersResponseMarkerTopicPartition, len(t.Partitions))}
		}
	}
	each := workqueue.Gather(n, func() { respond(wire.Response{Body: out}) })
	for i, m := range body.Markers {
		for j, t := range m.Topics {
			for k, p := range t.Partitions {
				answer := &out.Markers[i].Topics[j].Partitions[k]
				answer.Partition = p
				h.Transactions.WriteMarker(t.Topic, p, Marker{m.ProducerID, m.ProducerEpoch, m.Committed, m.CoordinatorEpoch, m.TransactionVersion >= 2},
					func(err *kerr.Error) { each(func() { answer.ErrorCode = wire.Code(err) }) })
			}
		}
	}
}
