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

// This file keeps the first batches of a producer in order.
//
// A log that knows a producer refuses a gap in its sequence numbers. But it must let an unknown producer start with any number,
// because it may have forgotten that producer. Suppose that a new producer sends batches A and B without waiting, and that the broker
// refuses A, because the topic is a moment too new or the disk a few bytes too full. If B were appended, A could never follow. Some
// clients then give A up, and others take a new epoch and send both again, which leaves B, A, B.
//
// So the broker remembers a refused batch until the log knows its producer, and refuses the batches that were sent behind it.
//
// A may also have gone to another broker. If the log has never had a record, it can't have forgotten the producer, so a sequence number
// above 0 is suspicious (KAFKA-15591). But the topic may have been deleted and created again while the producer was running. To tell
// the two cases apart, the broker refuses B once. A producer retries its oldest unacknowledged batch first, so either A arrives next,
// or B arrives again and is accepted. Insisting on 0, as Kafka does, would be a fatal error for librdkafka in a recreated topic.
//
// Transactions of version 2 don't need any of this: they start at sequence number 0, and every leader enforces that
// (see partition.Verification).
const (
	// maxSentBehind is how many batches can be in flight behind a refused one: a producer has at most five in flight. The broker
	// stops waiting for the refused batch after that many, because the producer has moved on. Another leader may have taken the batch.
	maxSentBehind = 4
	// maxTimeBehind is how much later they can arrive.
	maxTimeBehind = time.Minute
	// maxRefusedFirsts bounds the memory. An entry is needed only for a moment, so all are dropped when there are so many.
	maxRefusedFirsts = 1 << 16
)

// sequencePlace says where a batch belongs in the sequence of a producer. The zero value stands for a batch that needs no tracking.
type sequencePlace struct {
	tracked    bool
	stream     uint64 // hash of the partition, the producer id and the epoch
	producerID int64
	sequence   int32
	arrival    time.Time
}

var streamSeed = maphash.MakeSeed()

// sequencePlaceOf uses the topic as the request names it, because this broker may not know it yet.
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

// refusedFirsts has the refused batches of producers that the log does not know. Safe for concurrent use.
type refusedFirsts struct {
	mu       sync.Mutex
	byStream map[uint64]refusedFirst
}

type refusedFirst struct {
	sequence int32
	when     time.Time
	behind   int // how many batches were refused because of it
}

// isOvertakenBy reports whether a batch may have been sent behind the refused one. Sequence numbers wrap around.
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

// note is called when a batch has been appended or refused. p is nil if it has not reached its partition.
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

// refuseOvertaking refuses a batch that may have overtaken its producer's first batch, and reports whether it has.
func (op *produceOp) refuseOvertaking(at sequencePlace, p partition.Partition, tag int) bool {
	if !at.tracked || !op.h.refusedFirsts.blocks(at, p) {
		return false
	}
	// All producers retry after this error.
	op.refuse(tag, kerr.NotEnoughReplicas, "an earlier batch of the producer may be missing: send all unacknowledged batches again, in order")
	return true
}
