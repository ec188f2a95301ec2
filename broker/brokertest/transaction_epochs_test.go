package brokertest_test

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// steppedProducer runs transactions of version 2 on the topic "t", one request at a time. Its methods return the names of error codes.
type steppedProducer struct {
	t                   *testing.T
	admin               *kadm.Client
	coordinator, leader *wireConn
	id                  int64
	epoch               int16
}

func newSteppedProducer(t *testing.T, b *brokertest.Broker) *steppedProducer {
	createTopic(t, b, "t", 1, nil)
	client := newClient(t, b)
	p := &steppedProducer{t: t, admin: kadm.NewClient(client),
		coordinator: connectAs(t, coordinatorAddress(t, client, "app"), ""), leader: connectAs(t, leaderAddress(t, client, "t"), "")}
	p.init(time.Minute)
	return p
}

func (p *steppedProducer) init(timeout time.Duration) {
	r := &kmsg.InitProducerIDRequest{TransactionalID: new("app"), TransactionTimeoutMillis: int32(timeout.Milliseconds()), ProducerID: -1, ProducerEpoch: -1}
	answer := p.coordinator.succeed(r, 5).(*kmsg.InitProducerIDResponse)
	p.id = answer.ProducerID
	p.epoch = answer.ProducerEpoch
}

func (p *steppedProducer) produce(sequence int32, value string) string {
	batch := record.NewBuilder(record.CodecNone)
	batch.SetProducer(p.id, p.epoch, sequence)
	batch.SetTransactional()
	batch.Append(time.Now().UnixMilli(), nil, []byte(value), nil)
	r := &kmsg.ProduceRequest{TransactionID: new("app"), Acks: -1, TimeoutMillis: 30_000,
		Topics: []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch.Build(nil)}}}}}
	_, code := finally(p.t, func() string {
		return codeName(p.leader.exchange(r, 12).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
	})
	return code
}

func (p *steppedProducer) end(commit bool) string {
	r := &kmsg.EndTxnRequest{TransactionalID: "app", ProducerID: p.id, ProducerEpoch: p.epoch, Commit: commit}
	_, code := finally(p.t, func() string {
		answer := p.coordinator.exchange(r, 5).(*kmsg.EndTxnResponse)
		if answer.ErrorCode == 0 {
			p.id = answer.ProducerID
			p.epoch = answer.ProducerEpoch
		}
		return codeName(answer.ErrorCode)
	})
	return code
}

func (p *steppedProducer) expect(got, want string) {
	p.t.Helper()
	if got != want {
		p.t.Fatalf("got %s, want %s", got, want)
	}
}

func (p *steppedProducer) awaitState(want string) {
	p.t.Helper()
	await.True(p.t, "the transaction's state is "+want, func() bool {
		described, err := p.admin.DescribeTransactions(p.t.Context(), "app")
		return err == nil && described["app"].State == want
	})
}

func expectCommitted(t *testing.T, b *brokertest.Broker, want ...string) {
	t.Helper()
	if got := valuesOf(t, []string{b.Addr()}, "t", kgo.ReadCommitted(), len(want)); !slices.Equal(got, want) {
		t.Errorf("the committed records are %q, want %q", got, want)
	}
}

// KAFKA-20090.
func TestCommitAfterATimeoutInTheLastEpoch(t *testing.T) {
	slow.Test(t)
	oneNodeOnly(t, "replicating 32,766 epochs takes too long")
	t.Parallel()
	b := brokertest.Start(t, brokertest.InMemoryDisk(), brokertest.Set("flush", "os"))
	p := newSteppedProducer(t, b)
	for p.epoch < math.MaxInt16-1 {
		p.init(3 * time.Second)
	}
	p.expect(p.produce(0, "timed out"), "ok")
	p.awaitState("CompleteAbort")
	p.expect(p.end(false), "ok")
	p.expect(p.produce(0, "committed"), "ok")
	p.expect(p.end(true), "ok")
	expectCommitted(t, b, "committed")
}

// KAFKA-19690. Clients treat INVALID_TXN_STATE as fatal, but recover from the error for an old epoch.
func TestBatchAfterATimeoutHasAnOldEpoch(t *testing.T) {
	t.Parallel()
	p := newSteppedProducer(t, brokertest.Start(t))
	p.init(50 * time.Millisecond)
	p.produce(0, "a") // it begins the transaction, even if the timeout comes before the append
	p.awaitState("CompleteAbort")
	p.expect(p.produce(1, "b"), "INVALID_PRODUCER_EPOCH")
}

// KAFKA-18202. The first batch went to a previous leader, so this leader sees the second batch first.
func TestTransactionStartsAtSequenceZero(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	p := newSteppedProducer(t, b)
	if err := newClient(t, b).ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("a")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	p.expect(p.produce(1, "c"), "OUT_OF_ORDER_SEQUENCE_NUMBER")
	p.expect(p.produce(0, "b"), "ok")
	p.expect(p.produce(1, "c"), "ok")
	p.expect(p.end(true), "ok")
	expectCommitted(t, b, "a", "b", "c")
}

func TestRefusedMarkerDoesNotCompleteATransaction(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	p := newSteppedProducer(t, b)
	commitByHand := &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
		ProducerID: p.id, ProducerEpoch: p.epoch, Committed: true, CoordinatorEpoch: 100,
		Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0}}}}}}
	p.leader.succeed(commitByHand, 1) // from now on, the partition refuses the real coordinator
	p.expect(p.produce(0, "a"), "ok")
	p.expect(p.end(true), "ok")

	// The coordinator holds this request for a while, and would accept it as soon as the previous transaction was complete.
	next := &kmsg.EndTxnRequest{TransactionalID: "app", ProducerID: p.id, ProducerEpoch: p.epoch}
	p.expect(codeName(p.coordinator.exchange(next, 5).(*kmsg.EndTxnResponse).ErrorCode), "CONCURRENT_TRANSACTIONS")

	p.leader.succeed(commitByHand, 1)
	p.awaitState("CompleteCommit")
	expectCommitted(t, b, "a")
}

// After `__transaction_state` has lost records, a partition can know a higher producer epoch than the coordinator.
func TestNewTransactionalIDEscapesAPartitionsHigherEpoch(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	p := newSteppedProducer(t, b)
	p.leader.succeed(&kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
		ProducerID: p.id, ProducerEpoch: p.epoch + 100,
		Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "t", Partitions: []int32{0}}}}}}, 1)
	p.init(time.Minute)
	p.expect(p.produce(0, "refused"), "INVALID_PRODUCER_EPOCH")

	transact(t, transactional(t, []string{b.Addr()}, "renamed"), "t", kgo.TryCommit, "a")
	expectCommitted(t, b, "a")
}
