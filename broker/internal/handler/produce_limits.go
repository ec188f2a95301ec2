package handler

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/served"
	"github.com/leatlog/leat/internal/metadata"
	"github.com/leatlog/leat/internal/record"
	"github.com/leatlog/leat/internal/wire"
)

const (
	// Decompression is free up to freeUnpacked bytes plus freeRatio times the size of the request.
	// Real data stays far below. Beyond it, each byte has a penalty, and beyond maxExcess the
	// remaining batches of the request are refused.
	freeUnpacked = 4 << 20
	freeRatio    = 200
	maxExcess    = 128 << 20

	// The penalties are ten to a hundred times the work that the broker had.
	bytePenalty     = 20 * time.Nanosecond
	invalidPenalty  = 5 * time.Millisecond
	batchPenalty    = 10 * time.Microsecond
	producerPenalty = 100 * time.Microsecond // for the first batch of a producer in a partition
)

var errUnpackedRequest = wire.Errorf(kerr.MessageTooLarge, "the request is too large after decompression: send fewer batches at once")

// producerPlaceSize returns 1 if a partition has the state of a producer, and otherwise 0.
func (h *Handler) producerPlaceSize(p producerPlace) int {
	if partition, err := h.Partitions.Partition(p.topic, p.partition); err == nil && partition.TransactionState(p.producerID, 0).Known {
		return 1
	}
	return 0
}

// admit checks the contents of a batch and the limits of its client.
func (op *produceOp) admit(partition served.Partition, topic metadata.UUID, index int32, batch record.Batch) *kerr.Error {
	h := op.h
	if !h.Config.Limits.TrustBatches {
		if op.excess() > maxExcess {
			return errUnpackedRequest
		}
		if err := op.validate(partition, batch); err != nil {
			return err
		}
	}
	// The limit refuses new producers. Forgetting old ones instead would accept their retries twice.
	id := batch.ProducerID()
	if id < 0 || h.producers == nil || partition.TransactionState(id, 0).Known {
		return nil
	}
	if leader, _ := partition.Leader(); leader != h.NodeID {
		return nil // the leader may know the producer, so the client must get NOT_LEADER_OR_FOLLOWER
	}
	op.request.Conn.Penalize(producerPenalty)
	return h.producers.charge(op.request.Conn.Client(), producerPlace{topic, index, id}, 1, h.Now())
}

// validate checks the contents of a batch. One that is large, or whose request has grown too much already, needs a turn.
func (op *produceOp) validate(partition served.Partition, batch record.Batch) *kerr.Error {
	conn, err := op.request.Conn, served.ErrNoTurn
	if op.excess() <= 0 || conn.AwaitTurn == nil || conn.AwaitTurn() {
		var unpacked int
		unpacked, err = partition.Validate(batch, conn.AwaitTurn)
		op.unpacked += int64(unpacked)
	}
	if err == served.ErrNoTurn {
		conn.Penalize(batchPenalty) // it waits for the earlier penalties; a long one would cause more refusals
	} else if err != nil {
		op.invalid = true
	}
	return err
}

func (op *produceOp) excess() int64 {
	return op.unpacked - freeUnpacked - freeRatio*int64(op.request.Size)
}

// penalize slows the client down if the request was invalid or too expensive for its size.
func (op *produceOp) penalize() {
	if op.invalid {
		op.request.Conn.Penalize(invalidPenalty + time.Duration(len(op.flat))*batchPenalty + time.Duration(op.unpacked+int64(op.request.Size))*bytePenalty)
	} else if excess := op.excess(); excess > 0 {
		op.request.Conn.Penalize(time.Duration(excess) * bytePenalty)
	}
}
