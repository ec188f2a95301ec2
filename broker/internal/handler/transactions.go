package handler

import (
	"context"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

// Transactions is the transaction coordinator of this node. Its methods return at once. They call
// respond or done exactly once, possibly later and on another goroutine. These functions must not
// block.
type Transactions interface {
	// InitProducerID initializes a transactional producer. The request must have a transactional ID.
	InitProducerID(r *kmsg.InitProducerIDRequest, client wire.Client, respond func(*kmsg.InitProducerIDResponse))
	// AddPartitions adds partitions to a transaction. byBroker is set if the request comes from a partition leader on the
	// producer's behalf (KIP-890).
	AddPartitions(r *kmsg.AddPartitionsToTxnRequestTransaction, byBroker bool, done func(*kerr.Error))
	// VerifyPartitions checks that partitions belong to the transaction. done receives either an error for the whole
	// request, or one result per partition.
	VerifyPartitions(r *kmsg.AddPartitionsToTxnRequestTransaction, done func(err *kerr.Error, each []*kerr.Error))
	// Enlist asks the transaction's coordinator, which may be on another node, to add partitions to the transaction and
	// begin it if necessary (KIP-890). If r.VerifyOnly is set, it only checks that the partitions belong to an open
	// transaction.
	//
	// done receives one result per partition, in request order. TRANSACTION_ABORTABLE means that the partition isn't part
	// of the transaction.
	Enlist(r *kmsg.AddPartitionsToTxnRequestTransaction, done func(each []*kerr.Error))
	EndTxn(r *kmsg.EndTxnRequest, respond func(*kmsg.EndTxnResponse))
	DescribeTransactions(r *kmsg.DescribeTransactionsRequest, respond func(*kmsg.DescribeTransactionsResponse))
	ListTransactions(r *kmsg.ListTransactionsRequest, respond func(*kmsg.ListTransactionsResponse))
	// WriteMarker ends a transaction in a partition that this node leads. It calls done when all
	// in-sync replicas have the marker on disk and it is applied.
	WriteMarker(topic string, partition int32, m Marker, done func(*kerr.Error))
}

// Marker ends a transaction in a partition.
type Marker struct {
	ProducerID       int64
	Epoch            int16
	Commit           bool
	CoordinatorEpoch int32
	// Raised means that Epoch was bumped when the transaction ended, so the transaction's records have an older epoch. If
	// the open transaction has records with Epoch itself, the marker is rejected with INVALID_PRODUCER_EPOCH (KIP-1228).
	Raised bool
}

// byTransactions serves an API that the transaction coordinator answers.
func byTransactions[Q kmsg.Request, R kmsg.Response](answer func(Transactions, Q, func(R))) serveFunc {
	return func(h *Handler, _ context.Context, request *wire.Request, respond wire.Responder) {
		answer(h.Transactions, request.Body.(Q), bodyOf[R](respond))
	}
}

// SparesOwnEpoch reports whether records with the marker's epoch belong to the producer's next transaction. This is
// false for the maximum epoch, in which no transaction may begin. Pre-release versions of Leat did allow such
// transactions, and the marker must end them.
func (m Marker) SparesOwnEpoch() bool { return m.Raised && m.Epoch < math.MaxInt16 }

// LastEpoch returns the latest producer epoch that the marker applies to. This matters for a duplicate marker, which
// may be committed after the producer has begun its next transaction, and must not end that transaction.
func (m Marker) LastEpoch() int16 {
	if m.SparesOwnEpoch() {
		return m.Epoch - 1
	}
	return m.Epoch
}
