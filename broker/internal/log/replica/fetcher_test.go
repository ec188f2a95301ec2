package replica

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// idleLeader answers fetches with nothing, when the test takes them.
type idleLeader struct {
	epoch    atomic.Int64
	requests chan *kmsg.FetchRequest
}

func (l *idleLeader) BrokerEpoch() int64 { return l.epoch.Load() }

func (l *idleLeader) Request(ctx context.Context, _ int32, _ string, request kmsg.Request) (kmsg.Response, error) {
	fetch := request.(*kmsg.FetchRequest)
	select {
	case l.requests <- fetch:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	answer := fetch.ResponseKind().(*kmsg.FetchResponse)
	answer.SessionID = 7
	return answer, nil
}

func (*idleLeader) AlterPartition(context.Context, *kmsg.AlterPartitionRequest) (*kmsg.AlterPartitionResponse, error) {
	return kmsg.NewPtrAlterPartitionResponse(), nil
}

// After the broker re-registers, its fetcher must mention even idle partitions again. Only fetches with the new
// broker epoch count toward being in sync.
func TestFetcherMentionsAllAfterARegistration(t *testing.T) {
	leader := &idleLeader{requests: make(chan *kmsg.FetchRequest)}
	leader.epoch.Store(4)
	w := newWorld(t, vfs.NewMem(), nil, func(c *Config) { c.Cluster = leader })
	defer w.close()
	w.create("orders", 0)
	w.apply(led("orders", 0, 2, 1, 1))
	mentions := func(want int, epoch int64) {
		t.Helper()
		r := <-leader.requests
		if len(r.Topics) != want || r.ReplicaState.Epoch != epoch {
			t.Fatalf("a fetch under registration %d mentions %d topics; want %d and %d", r.ReplicaState.Epoch, len(r.Topics), epoch, want)
		}
	}
	mentions(1, 4)
	mentions(0, 4)
	leader.epoch.Store(-1) // it registers
	<-leader.requests
	leader.epoch.Store(9)
	for range 10 { // two may have been on their way
		if r := <-leader.requests; r.ReplicaState.Epoch == 9 && len(r.Topics) == 1 {
			return
		}
	}
	t.Fatal("no fetch of the new registration mentions the partition")
}

// oneRecordLeader has one record, and remembers up to where its follower claims to have the log.
type oneRecordLeader struct {
	idleLeader
	acknowledged atomic.Int64
}

func (l *oneRecordLeader) Request(ctx context.Context, _ int32, _ string, request kmsg.Request) (kmsg.Response, error) {
	fetch := request.(*kmsg.FetchRequest)
	for _, topic := range fetch.Topics {
		l.acknowledged.Store(topic.Partitions[0].FetchOffset)
	}
	if fetch.SessionID != 0 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	part := kmsg.NewFetchResponseTopicPartition()
	part.RecordBatches = batch("a")
	part.LogStartOffset = 0
	record.Batch(part.RecordBatches).SetLeaderEpoch(1)
	return &kmsg.FetchResponse{SessionID: 7, Topics: []kmsg.FetchResponseTopic{
		{TopicID: topicID("orders"), Partitions: []kmsg.FetchResponseTopicPartition{part}}}}, nil
}

// heldSyncs is a Committer that leaves each sync to the test.
type heldSyncs chan func()

func (h heldSyncs) Request(l *storage.Log, tell func(int64, error)) {
	h <- func() {
		err := l.Sync()
		tell(l.SyncedOffset(), err)
	}
}

func (heldSyncs) Close() {}

// The offset of a fetch acknowledges all records before it. If they were not synced, a power failure could take records that
// the leader has committed.
func TestFollowerSyncsBeforeItAcknowledges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := new(oneRecordLeader)
		syncs := make(heldSyncs, 10)
		w := newWorld(t, vfs.NewMem(), nil, func(c *Config) {
			c.Cluster = leader
			c.Committer = syncs
		})
		defer w.close()
		w.create("orders", 0)
		w.apply(led("orders", 0, 2, 1, 1))
		synctest.Wait()
		if end, got := w.replica("orders", 0).Log().EndOffset(), leader.acknowledged.Load(); end != 1 || got != 0 {
			t.Errorf("before the sync, the follower has %d records and acknowledges %d, want 1 and 0", end, got)
		}
		(<-syncs)()
		synctest.Wait()
		if got := leader.acknowledged.Load(); got != 1 {
			t.Errorf("after the sync, the follower acknowledges %d records, want 1", got)
		}
	})
}
