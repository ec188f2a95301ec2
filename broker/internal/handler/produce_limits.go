package handler

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

const (
	// The penalties are ten to a hundred times the work that the broker had.
	bytePenalty     = 20 * time.Nanosecond
	invalidPenalty  = 5 * time.Millisecond
	batchPenalty    = 10 * time.Microsecond
	producerPenalty = 100 * time.Microsecond // for the first batch of a producer in a partition
)

// producerPlaceSize returns 1 if a partition has the state of a producer, and otherwise 0.
func (h *Handler) producerPlaceSize(p producerPlace) int {
	if partition, err := h.Partitions.Partition(p.topic, p.partition); err == nil && partition.TransactionState(p.producerID, 0).Known {
		return 1
	}
	return 0
}

// admit checks the contents of a batch and the limits of its client.
func (op *produceOp) admit(replica partition.Partition, topic metadata.UUID, index int32, batch record.Batch) *kerr.Error {
	h := op.h
	if !h.Config.Limits.TrustBatches {
		if err := op.validate(replica, batch); err != nil {
			return err
		}
	}
	// The limit refuses new producers. Forgetting old ones instead would accept their retries twice.
	id := batch.ProducerID()
	if id < 0 || h.producers == nil || replica.TransactionState(id, 0).Known {
		return nil
	}
	if leader, _ := replica.Leader(); leader != h.NodeID {
		return nil // the leader may know the producer, so the client must get NOT_LEADER_OR_FOLLOWER
	}
	op.request.Conn.Penalize(producerPenalty)
	return h.producers.charge(op.request.Conn.Client(), producerPlace{topic, index, id}, 1, h.Now())
}

// validate checks the contents of a batch. If that needs a turn, the next turn of the client waits for each byte that is
// invalid or beyond partition.FreeRatio.
func (op *produceOp) validate(replica partition.Partition, batch record.Batch) *kerr.Error {
	if op.noTurn {
		return kerr.RequestTimedOut
	}
	conn := op.request.Conn
	unpacked, err := replica.Validate(batch, conn.AwaitTurn)
	if op.noTurn = err == kerr.RequestTimedOut; op.noTurn {
		return err // without a penalty, because the batch may be valid and its producer must retry it
	}
	op.unpacked += int64(unpacked)
	if err != nil {
		op.invalid = true
	} else {
		unpacked = max(unpacked-partition.FreeRatio*len(batch), 0)
	}
	if conn.EndTurn != nil {
		conn.EndTurn(time.Duration(unpacked) * bytePenalty)
	}
	return err
}

// penalize slows the client down if the request was invalid.
func (op *produceOp) penalize() {
	if op.invalid {
		op.request.Conn.Penalize(invalidPenalty + time.Duration(len(op.flat))*batchPenalty + time.Duration(op.unpacked+int64(op.request.Size))*bytePenalty)
	}
}
