package service

import (
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator/group"
	"github.com/leatlog/leat/broker/internal/coordinator/txn"
	"github.com/leatlog/leat/broker/internal/handler"
	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/testenv/await"
)

const testProducer = 7

var offsetsID = metadata.UUID{1}

// offsetsLeader is a broker that leads the only partition of `__consumer_offsets`. Its follower never fetches, so nothing is
// committed while the follower counts as in sync.
type offsetsLeader struct {
	*Coordinators
	t       *testing.T
	manager *replica.Manager
	image   atomic.Pointer[metadata.Image]
}

func newOffsetsLeader(t *testing.T) *offsetsLeader {
	directory, err := storage.OpenDirectory(storage.Env{FS: vfs.NewMem(), Now: time.Now, Logger: zerolog.Nop()}, "data")
	if err != nil {
		t.Fatal(err)
	}
	l := &offsetsLeader{t: t}
	l.image.Store(metadata.Empty())
	l.Coordinators = New(Config{
		NodeID: 1, Image: l.image.Load, Now: time.Now, Groups: group.DefaultConfig(), Transactions: txn.DefaultConfig(),
		Replica:   func(id metadata.UUID, p int32) (*replica.Replica, *kerr.Error) { return l.manager.Replica(id, p) },
		AfterFunc: func(time.Duration, func()) func() bool { return func() bool { return false } },
		Go:        func(f func()) { go f() },
	})
	l.manager, err = replica.NewManager(replica.Config{NodeID: 1, Directory: directory, OnRole: l.RoleChanged,
		RetentionInterval: -1, CleanerInterval: -1, Verify: replica.VerifyConfig{Interval: -1}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		l.Close()
		l.manager.Close()
	})
	if err := l.manager.Start(metadata.Empty()); err != nil {
		t.Fatal(err)
	}
	l.apply(&metadata.TopicChange{Name: metadata.OffsetsTopic, ID: offsetsID}, offsetsISR(0, 1))
	await.True(t, "the groups are loaded", func() bool { return l.fetch().ErrorCode == 0 })
	return l
}

func offsetsISR(partitionEpoch int32, isr ...int32) metadata.Change {
	return &metadata.PartitionChange{Topic: offsetsID,
		Partition: metadata.Partition{Replicas: []int32{1, 2}, ISR: isr, Leader: 1, PartitionEpoch: partitionEpoch}}
}

func (l *offsetsLeader) apply(changes ...metadata.Change) {
	before := l.image.Load()
	image, delta, err := before.Apply(before.Offset()+1, 0, changes)
	if err != nil {
		l.t.Fatal(err)
	}
	l.image.Store(image)
	l.manager.Apply(image, delta)
}

// sendOffset appends an offset in a transaction. The channel will get the result.
func (l *offsetsLeader) sendOffset(epoch int16, offset int64) <-chan *kerr.Error {
	result := make(chan *kerr.Error, 1)
	r := &kmsg.TxnOffsetCommitRequest{Version: 5, Group: "g", Generation: -1, ProducerID: testProducer, ProducerEpoch: epoch}
	topics := []kmsg.OffsetCommitRequestTopic{{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}}
	enlist := func(_ int32, _ bool, done func(*kerr.Error)) { done(nil) }
	l.Groups.TxnOffsetCommit(r, topics, enlist, func(codes []int16) { result <- kerr.TypedErrorForCode(codes[0]) })
	return result
}

// sendMarker appends a marker of the second protocol. The channel will get the result.
func (l *offsetsLeader) sendMarker(epoch int16, commit bool) <-chan *kerr.Error {
	result := make(chan *kerr.Error, 1)
	marker := handler.Marker{ProducerID: testProducer, Epoch: epoch, Commit: commit, Raised: true}
	l.Transactions.WriteMarker(metadata.OffsetsTopic, 0, marker, func(err *kerr.Error) { result <- err })
	return result
}

func (l *offsetsLeader) succeed(result <-chan *kerr.Error) {
	l.t.Helper()
	if err := <-result; err != nil {
		l.t.Fatal(err)
	}
}

func (l *offsetsLeader) fetch() *kmsg.OffsetFetchResponse {
	result := make(chan *kmsg.OffsetFetchResponse, 1)
	r := &kmsg.OffsetFetchRequest{Version: 7, Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
	l.Groups.OffsetFetch(r, func(response *kmsg.OffsetFetchResponse) { result <- response })
	return <-result
}

func (l *offsetsLeader) expectOffset(want int64) {
	l.t.Helper()
	if got := l.fetch().Topics[0].Partitions[0].Offset; got != want {
		l.t.Errorf("the committed offset is %d, want %d", got, want)
	}
}

// A repeated marker is accepted (KAFKA-19999). It reaches the group once it is replicated, and by then the producer may have
// sent the offsets of its next transaction, which have the marker's epoch.
func TestRepeatedMarkerSparesTheNextTransactionsOffsets(t *testing.T) {
	l := newOffsetsLeader(t)
	l.succeed(l.sendOffset(0, 10))
	l.succeed(l.sendMarker(1, true))

	l.apply(offsetsISR(1, 1, 2))
	repeated := l.sendMarker(1, true)
	next := l.sendOffset(1, 20)
	l.apply(offsetsISR(2, 1))
	l.succeed(repeated)
	l.succeed(next)
	l.expectOffset(10)

	l.succeed(l.sendMarker(2, true))
	l.expectOffset(20)
}

// Pre-release versions could leave a transaction open in the highest epoch, whose marker can't have a higher one.
func TestMarkerEndsATransactionInTheHighestEpoch(t *testing.T) {
	l := newOffsetsLeader(t)
	l.succeed(l.sendOffset(math.MaxInt16, 10))
	l.succeed(l.sendMarker(math.MaxInt16, true))
	l.expectOffset(10)
}

func TestSkippedMarkerIsLogged(t *testing.T) {
	l := newOffsetsLeader(t)
	l.succeed(l.sendMarker(5, false))

	var log strings.Builder
	cfg := Config{NodeID: 1, Image: l.image.Load, Replica: l.manager.Replica, Logger: zerolog.New(&log), Go: func(f func()) { f() }}
	tp := metadata.TopicPartition{Topic: metadata.OffsetsTopic}
	w := &markerWork{Transactions: &Transactions{cfg: cfg}, prepared: txn.Prepared{ProducerID: testProducer},
		left: map[metadata.TopicPartition]bool{tp: true}}
	w.handleResult(1, tp, kerr.InvalidProducerEpoch)
	if w.left[tp] || !strings.Contains(log.String(), "Skipping the partition") {
		t.Errorf("the remaining partitions are %v, and the log has %q", w.left, log.String())
	}
}
