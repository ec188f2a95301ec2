package handler

import (
	"hash/maphash"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// This file keeps a producer's first batches in order.
//
// A log rejects sequence gaps from producers that it knows. But it has to let an unknown producer start at any
// sequence number, because that producer's state may have expired. Suppose a new producer pipelines batches A and B,
// and the broker rejects A because it hasn't heard of the topic yet or the disk is nearly full. If B were appended, A
// could never be. Some clients would then drop A. Others would bump their epoch and resend both batches, leaving B,
// A, B in the log.
//
// So the broker remembers a rejected batch until the log knows its producer, and also rejects the batches that were
// in flight after it.
//
// Batch A may also have been sent to a different broker. A log that has never held a record can't have forgotten the
// producer, so a sequence number above 0 is suspicious (KAFKA-15591). It is legitimate, though, if the topic was
// deleted and recreated while the producer was running. To tell the cases apart, the broker rejects B once. A
// producer retries its oldest unacknowledged batch first, so either A arrives next, or B arrives again and is
// accepted. Insisting on sequence 0, as Kafka does, would be a fatal error for librdkafka after a topic is recreated.
//
// Version 2 transactions need none of this. They always start at sequence 0, and every leader enforces that (see
// partition.Verification).
const (
	// maxSentBehind is how many batches can be in flight after a rejected batch, given that a producer has at most five
	// in flight. If more arrive, the producer has moved on, perhaps because another leader accepted the batch, so the
	// broker stops waiting for it.
	maxSentBehind = 4
	// maxTimeBehind is how long a rejected batch keeps blocking later batches.
	maxTimeBehind = time.Minute
	// maxRefusedFirsts limits how many rejected batches are remembered. Entries are only needed briefly, so the map is
	// simply cleared when it is full.
	maxRefusedFirsts = 1 << 16
)

// sequencePlace is a batch's position in its producer's sequence. The zero value means that the batch needs no
// tracking.
type sequencePlace struct {
	tracked    bool
	stream     uint64 // hash of the partition, the producer id and the epoch
	producerID int64
	sequence   int32
	arrival    time.Time
}

var streamSeed = maphash.MakeSeed()

// sequencePlaceOf returns a batch's position in its producer's sequence. It takes the topic name or ID straight from
// the request, because this broker may not know the topic yet.
func sequencePlaceOf(version int16, t *kmsg.ProduceRequestTopic, p *kmsg.ProduceRequestTopicPartition, now time.Time) sequencePlace {
	b := record.Batch(p.Records)
	if len(b) < record.HeaderSize || b.ProducerID() < 0 {
		return sequencePlace{}
	}
	if b.IsTransactional() && version >= implicitAddVersion {
		return sequencePlace{}
	}
	type stream struct {
		name       string
		id         metadata.UUID
		partition  int32
		producerID int64
		epoch      int16
	}
	hash := maphash.Comparable(streamSeed, stream{t.Topic, t.TopicID, p.Partition, b.ProducerID(), b.ProducerEpoch()})
	return sequencePlace{tracked: true, stream: hash, producerID: b.ProducerID(), sequence: b.BaseSequence(), arrival: now}
}

// refusedFirsts remembers rejected batches from producers that the log doesn't know yet. It is safe for concurrent
// use.
type refusedFirsts struct {
	mu       sync.Mutex
	byStream map[uint64]refusedFirst
}

type refusedFirst struct {
	sequence int32
	when     time.Time
	behind   int // number of later batches that were rejected because of this one
}

// isOvertakenBy reports whether a batch comes after the rejected batch r and may have been in flight along with it.
// It allows for sequence numbers wrapping around.
func (r refusedFirst) isOvertakenBy(at sequencePlace) bool {
	distance := record.AddSequence(at.sequence, -r.sequence)
	return distance > 0 && distance < math.MaxInt32/2 && r.behind < maxSentBehind && at.arrival.Sub(r.when) < maxTimeBehind
}

// blocks reports whether a batch must be refused, because it may have overtaken its producer's first batch.
func (f *refusedFirsts) blocks(at sequencePlace, p partition.Partition) bool {
	f.mu.Lock()
	first, ok := f.byStream[at.stream]
	f.mu.Unlock()
	if ok && first.isOvertakenBy(at) {
		return !knows(p, at)
	}
	isRetry := ok && first.sequence == at.sequence
	return !isRetry && at.sequence > 0 && p.LeadsNewLog()
}

// note records that a batch was appended or rejected. p is nil if the batch was rejected before it reached its
// partition.
func (f *refusedFirsts) note(at sequencePlace, p partition.Partition) {
	if !at.tracked {
		return
	}
	known := p != nil && knows(p, at)
	f.mu.Lock()
	defer f.mu.Unlock()
	switch first, ok := f.byStream[at.stream]; {
	case known:
		delete(f.byStream, at.stream)
	case ok && first.isOvertakenBy(at):
		first.behind++
		f.byStream[at.stream] = first
	default:
		if f.byStream == nil || len(f.byStream) >= maxRefusedFirsts {
			f.byStream = map[uint64]refusedFirst{}
		}
		f.byStream[at.stream] = refusedFirst{sequence: at.sequence, when: at.arrival}
	}
}

func knows(p partition.Partition, at sequencePlace) bool {
	return p.TransactionState(at.producerID, record.NoProducerEpoch).Known
}

// refuseOvertaking rejects a batch that may have overtaken its producer's first batch. It returns true if it rejected
// the batch.
func (op *produceOp) refuseOvertaking(at sequencePlace, p partition.Partition, tag int) bool {
	if !at.tracked || !op.h.refusedFirsts.blocks(at, p) {
		return false
	}
	// Use NOT_ENOUGH_REPLICAS, because every client library retries it.
	op.refuse(tag, kerr.NotEnoughReplicas, "an earlier batch of the producer may be missing: send all unacknowledged batches again, in order")
	return true
}
