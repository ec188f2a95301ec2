package handler

import (
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// implicitAddVersion is the first Produce version in which the broker adds the partition to the transaction
// (KIP-890). Older clients send AddPartitionsToTxn first.
const implicitAddVersion = 12

// transactionalAppend is a transactional batch that is being appended. If the producer has no open
// transaction in the partition, the coordinator must verify it first. Otherwise a late batch could
// begin a transaction that never ends (KIP-890).
type transactionalAppend struct {
	op        *produceOp
	partition partition.Partition
	id        string // transactional id
	topic     string
	place     producerPlace
	at        sequencePlace
	batch     record.Batch
	acks      int16
	deadline  time.Time
	tag       int
	add       bool   // the coordinator adds the partition if necessary
	ended     uint32 // how many of the producer's transactions had ended at verification time
	verified  bool
	tries     int
}

// producerPlace identifies one producer's writes to one partition. Batches with the same producerPlace queue up
// behind a batch that is being verified, so they stay in order.
type producerPlace struct {
	topic      metadata.UUID
	partition  int32
	producerID int64
}

// verifying holds the batches that are being verified, and the batches queued behind them.
//
// The request that creates a queue owns it until appendWaiting deletes it. This holds even if the queue is empty, as
// it briefly is after a rejection.
type verifying struct {
	mu     sync.Mutex
	queues map[producerPlace][]*transactionalAppend
}

// unverified collects the batches that need verification, so that a Produce request needs only one call to the
// coordinator.
type unverified []*transactionalAppend

// verifyTries limits the verification attempts for a batch. Verification is repeated if one of the producer's
// transactions ends in the meantime.
const verifyTries = 5

func (op *produceOp) appendTransactional(body *kmsg.ProduceRequest, name string, id metadata.UUID, partition partition.Partition, p *kmsg.ProduceRequestTopicPartition, at sequencePlace, tag int, deadline time.Time) {
	if body.TransactionID == nil || *body.TransactionID == "" {
		op.refuse(tag, kerr.TransactionalIDAuthorizationFailed, "transactional records require a transactional id")
		return
	}
	batch := record.Batch(p.Records)
	a := &transactionalAppend{op: op, partition: partition, id: *body.TransactionID, topic: name, batch: batch, acks: body.Acks,
		deadline: deadline, tag: tag, tries: verifyTries, add: body.Version >= implicitAddVersion,
		place: producerPlace{id, p.Partition, batch.ProducerID()}, at: at}
	op.unwritten.Add(1)
	v := &op.h.verifying
	v.mu.Lock()
	waiting, owned := v.queues[a.place]
	v.queues[a.place] = append(waiting, a)
	v.mu.Unlock()
	if !owned {
		op.h.appendWaiting(a.place, &op.asking)
	}
}

// appendWaiting appends a producer's queued batches until it reaches a batch that needs verification, which it adds
// to ask. It must not be called concurrently for the same place.
func (h *Handler) appendWaiting(place producerPlace, ask *unverified) {
	v := &h.verifying
	v.mu.Lock()
	defer v.mu.Unlock()
	for queue := v.queues[place]; len(queue) > 0; queue = v.queues[place] {
		v.mu.Unlock()
		a := queue[0]
		settled := a.try()
		if settled {
			a.settle()
		}
		v.mu.Lock()
		if !settled {
			*ask = append(*ask, a)
			return
		}
		queue = v.queues[place] // it may have grown meanwhile
		queue[0] = nil
		v.queues[place] = queue[1:]
	}
	delete(v.queues, place)
}

// settle is called when the batch has been appended or refused.
func (a *transactionalAppend) settle() {
	a.op.h.refusedFirsts.note(a.at, a.partition)
	a.op.written()
}

// try appends or refuses the batch and returns true, or returns false if it must be verified.
func (a *transactionalAppend) try() bool {
	if a.op.refuseOvertaking(a.at, a.partition, a.tag) {
		return true
	}
	for {
		if !a.verified {
			state := a.partition.TransactionState(a.place.producerID, a.batch.ProducerEpoch())
			a.ended = state.Ended
			if !state.Open {
				return false
			}
		}
		verification := partition.Verification{Ended: a.ended, StartsAtZero: a.add}
		if a.partition.AppendVerified(a.batch, verification, a.acks, a.deadline, a.tag, a.op) {
			return true
		}
		// A transaction ended in the meantime, and this batch may be a straggler from it. Verify again.
		a.verified = false
		a.tries--
		if a.tries == 0 {
			a.op.refuse(a.tag, a.refusal(kerr.ConcurrentTransactions), "other transactions of the producer ended while this one was verified")
			return true
		}
	}
}

// verify sends one verification request per transaction, and then appends or rejects the batches.
func (h *Handler) verify(batches unverified) {
	type question struct {
		id         string
		producerID int64
		epoch      int16
		add        bool
	}
	var groups []unverified
	index := map[question]int{}
	for _, a := range batches {
		q := question{a.id, a.place.producerID, a.batch.ProducerEpoch(), a.add}
		if _, ok := index[q]; !ok {
			index[q] = len(groups)
			groups = append(groups, nil)
		}
		groups[index[q]] = append(groups[index[q]], a)
	}
	for _, group := range groups {
		first := group[0]
		r := &kmsg.AddPartitionsToTxnRequestTransaction{TransactionalID: first.id, ProducerID: first.place.producerID,
			ProducerEpoch: first.batch.ProducerEpoch(), VerifyOnly: !first.add}
		var partitions []metadata.TopicPartition
		for _, a := range group {
			partitions = append(partitions, metadata.TopicPartition{Topic: a.topic, Partition: a.place.partition})
		}
		r.Topics = metadata.ByTopic[kmsg.AddPartitionsToTxnRequestTransactionTopic](partitions)
		h.Transactions.Enlist(r, func(each []*kerr.Error) { h.verified(group, each) })
	}
}

// verified appends or rejects each batch according to the coordinator's answer.
func (h *Handler) verified(batches unverified, answers []*kerr.Error) {
	var next unverified
	for i, a := range batches {
		a.verified = answers[i] == nil
		if a.verified {
			h.appendWaiting(a.place, &next)
			continue
		}
		a.op.refuse(a.tag, a.refusal(answers[i]), "")
		a.settle()
		h.skipWaiting(a.place, &next)
	}
	h.verify(next)
}

// skipWaiting drops the rejected batch at the head of a queue, and continues with the batches behind it.
func (h *Handler) skipWaiting(place producerPlace, ask *unverified) {
	v := &h.verifying
	v.mu.Lock()
	v.queues[place][0] = nil
	v.queues[place] = v.queues[place][1:]
	v.mu.Unlock()
	h.appendWaiting(place, ask)
}

// refusal returns the error for the producer if the coordinator refuses the batch or cannot be
// reached.
func (a *transactionalAppend) refusal(err *kerr.Error) *kerr.Error {
	switch err {
	case kerr.ProducerFenced:
		return kerr.InvalidProducerEpoch
	case kerr.ConcurrentTransactions:
		if a.add {
			return err
		}
		return kerr.NotEnoughReplicas
	case kerr.NetworkException, kerr.CoordinatorLoadInProgress, kerr.CoordinatorNotAvailable, kerr.NotCoordinator:
		return kerr.NotEnoughReplicas // chosen because every client library retries it
	case kerr.OperationNotAttempted:
		return kerr.NotEnoughReplicas // retriable, because a different partition in the request caused the failure
	case kerr.TransactionAbortable:
		if a.op.response.Version < 11 {
			return kerr.InvalidTxnState
		}
	}
	return err
}
