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
	// InitProducerID gets only requests with a transactional id.
	InitProducerID(r *kmsg.InitProducerIDRequest, client wire.Client, respond func(*kmsg.InitProducerIDResponse))
	// AddPartitions adds partitions to a transaction. byBroker reports that a broker adds them when it
	// receives records (KIP-890).
	AddPartitions(r *kmsg.AddPartitionsToTxnRequestTransaction, byBroker bool, done func(*kerr.Error))
	// VerifyPartitions checks whether the transaction includes the partitions. err is an error for
	// all of them, each has one result per partition.
	VerifyPartitions(r *kmsg.AddPartitionsToTxnRequestTransaction, done func(err *kerr.Error, each []*kerr.Error))
	// Enlist asks the coordinator of a transaction, which may be on another node, to add partitions to it and to begin it if
	// necessary (KIP-890). With r.VerifyOnly it only asks whether the transaction is open and includes them. done gets nil or
	// an error for each partition, in the order of r. TRANSACTION_ABORTABLE means that the transaction does not include it.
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
	// Raised means that no record of the transaction has this epoch. If one does, the marker is
	// refused with INVALID_PRODUCER_EPOCH (KIP-1228).
	Raised bool
}

// byTransactions serves an API that the transaction coordinator answers.
func byTransactions[Q kmsg.Request, R kmsg.Response](answer func(Transactions, Q, func(R))) serveFunc {
	return func(h *Handler, _ context.Context, request *wire.Request, respond wire.Responder) {
		answer(h.Transactions, request.Body.(Q), bodyOf[R](respond))
	}
}

// SparesOwnEpoch reports whether records with the marker's epoch belong to the producer's next transaction. No transaction follows
// a marker with the highest epoch. Such a marker also ends a transaction that Leat 0.1.0 has let begin in that epoch.
func (m Marker) SparesOwnEpoch() bool { return m.Raised && m.Epoch < math.MaxInt16 }

// LastEpoch returns the newest epoch whose records the marker ends. A marker that is written twice can be committed after the producer
// has begun its next transaction behind it, and must not end that one.
func (m Marker) LastEpoch() int16 {
	if m.SparesOwnEpoch() {
		return m.Epoch - 1
	}
	return m.Epoch
}
