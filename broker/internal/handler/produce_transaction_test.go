package handler

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// slowCoordinator keeps its questions until the test answers them.
type slowCoordinator struct {
	Transactions
	partitions []int // of each question
	answers    []func([]*kerr.Error)
}

func (c *slowCoordinator) Enlist(r *kmsg.AddPartitionsToTxnRequestTransaction, done func([]*kerr.Error)) {
	c.partitions = append(c.partitions, len(r.Topics[0].Partitions))
	c.answers = append(c.answers, done)
}

func TestPartitionsOfARequestJoinTogether(t *testing.T) {
	for _, n := range []int{4, 100} {
		b := startBroker(t, vfs.NewMem(), nil)
		defer b.stop()
		coordinator := &slowCoordinator{}
		b.handler.Transactions = coordinator
		b.create("wide", int32(n))
		send := func(sequence int32) *pendingCall {
			r := kmsg.NewPtrProduceRequest()
			r.TransactionID = new("app")
			r.Acks = 1
			r.Topics = []kmsg.ProduceRequestTopic{{Topic: "wide"}}
			for p := range int32(n) {
				batch := record.NewBuilder(record.CodecNone)
				batch.SetProducer(7, 0, sequence)
				batch.SetTransactional()
				batch.Append(time.Now().UnixMilli(), nil, []byte("x"), nil)
				r.Topics[0].Partitions = append(r.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Partition: p, Records: batch.Build(nil)})
			}
			return b.send(r, implicitAddVersion)
		}
		check := func(c *pendingCall, offset int64, first ...*kerr.Error) {
			t.Helper()
			for i, p := range c.result().(*kmsg.ProduceResponse).Topics[0].Partitions {
				wrongError := i < len(first) && p.ErrorCode != first[i].Code
				wrongResult := i >= len(first) && (p.ErrorCode != 0 || p.BaseOffset != offset)
				if wrongError || wrongResult {
					t.Errorf("partition %d of %d: offset %d, %v", i, n, p.BaseOffset, kerr.ErrorForCode(p.ErrorCode))
				}
			}
		}
		first, second := send(0), send(1)
		each := make([]*kerr.Error, n)
		each[0] = kerr.UnknownTopicOrPartition
		each[1] = kerr.OperationNotAttempted
		coordinator.answers[0](each)
		check(first, 0, kerr.UnknownTopicOrPartition, kerr.NotEnoughReplicas)
		// The second request has to ask only about the partitions that were refused. Its batches must not overtake the refused ones.
		coordinator.answers[1](make([]*kerr.Error, 2))
		check(second, 1, kerr.OutOfOrderSequenceNumber, kerr.OutOfOrderSequenceNumber)
		again := send(0)
		if !slices.Equal(coordinator.partitions, []int{n, 2, 2}) {
			t.Fatalf("the questions about %d partitions have %v", n, coordinator.partitions)
		}
		coordinator.answers[2]([]*kerr.Error{kerr.ProducerFenced, kerr.ProducerFenced})
		check(again, 0, kerr.InvalidProducerEpoch, kerr.InvalidProducerEpoch)
	}
}

// A producer retries so quickly that the goroutine that refused its batch hasn't deleted the empty queue yet. If both
// goroutines worked on the queue, they would handle the retry twice.
func TestRetryAfterARefusalIsVerifiedOnce(t *testing.T) {
	b := startBroker(t, vfs.NewMem(), nil)
	defer b.stop()
	coordinator := &slowCoordinator{}
	b.handler.Transactions = coordinator
	b.create("orders", 1)
	place := producerPlace{topic: idOf("orders"), producerID: 7}
	b.handler.verifying.queues = map[producerPlace][]*transactionalAppend{place: {}}
	call := b.beginTransaction()

	var next unverified
	b.handler.appendWaiting(place, &next) // the refusing goroutine continues
	b.handler.verify(next)
	if len(coordinator.answers) != 1 {
		t.Fatalf("the coordinator was asked %d times", len(coordinator.answers))
	}
	coordinator.answers[0]([]*kerr.Error{nil})
	if p := call.result().(*kmsg.ProduceResponse).Topics[0].Partitions[0]; p.ErrorCode != 0 {
		t.Error(kerr.ErrorForCode(p.ErrorCode))
	}
}

// beginTransaction sends the first batch of producer 7, epoch 1, to the topic "orders".
func (b *testBroker) beginTransaction() *pendingCall {
	batch := record.NewBuilder(record.CodecNone)
	batch.SetProducer(7, 1, 0)
	batch.SetTransactional()
	batch.Append(time.Now().UnixMilli(), nil, []byte("x"), nil)
	topic := kmsg.ProduceRequestTopic{Topic: "orders", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch.Build(nil)}}}
	return b.send(&kmsg.ProduceRequest{TransactionID: new("app"), Acks: 1, Topics: []kmsg.ProduceRequestTopic{topic}}, implicitAddVersion)
}

type ignoredAppend struct{}

func (ignoredAppend) Appended(int, *kerr.Error, int64, int64, int64) {}

// KAFKA-18575 and KAFKA-18654. The previous transaction's marker arrives while the coordinator is asked about the next one.
func TestMarkerDuringVerificationRefusesNothing(t *testing.T) {
	b := startBroker(t, vfs.NewMem(), nil)
	defer b.stop()
	coordinator := &slowCoordinator{}
	b.handler.Transactions = coordinator
	b.create("orders", 1)
	replica, err := b.manager.Replica(idOf("orders"), 0)
	if err != nil {
		t.Fatal(err)
	}
	call := b.beginTransaction()

	replica.AppendMarker(storage.AppendMarker(nil, 7, 1, true, 0, time.Now().UnixMilli()), true, ignoredAppend{})
	coordinator.answers[0]([]*kerr.Error{nil})
	coordinator.answers[1]([]*kerr.Error{nil}) // the broker asks again because of the marker
	if p := call.result().(*kmsg.ProduceResponse).Topics[0].Partitions[0]; p.ErrorCode != 0 || p.BaseOffset != 1 {
		t.Errorf("offset %d, %v", p.BaseOffset, kerr.ErrorForCode(p.ErrorCode))
	}
}
