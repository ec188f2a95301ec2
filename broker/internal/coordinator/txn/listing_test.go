package txn

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// transact lets each partition join in a request of its own, and commits. It returns the records and bytes that this has written.
func (b *bench) transact(partitions ...int32) (records, bytes int) {
	b.t.Helper()
	d := b.shard.Describe("app")
	from := len(b.log)
	for _, p := range partitions {
		b.check(step{b.add(d.ProducerID, d.ProducerEpoch, V2, p), "ok"})
	}
	b.end(d.ProducerID, d.ProducerEpoch, V2, true)
	if len(b.prepared) != 1 || len(b.prepared[0].Partitions) != len(partitions) {
		b.t.Fatalf("%d partitions have joined, but this was prepared: %s", len(partitions), b.told())
	}
	b.complete()
	for _, r := range b.log[from:] {
		bytes += len(r.Value)
	}
	return len(b.log) - from, bytes
}

func TestBytesOfATransactionFollowItsPartitions(t *testing.T) {
	for _, n := range []int32{256, 4096} {
		b := newBench(t)
		b.partitions = n
		b.init(-1, -1)
		all := make([]int32, n)
		for p := range n {
			all[p] = p
		}
		if _, bytes := b.transact(all...); bytes > 30*int(n) {
			t.Errorf("the first transaction with %d partitions writes %d bytes", n, bytes)
		}
		if records, _ := b.transact(all...); records != 3 {
			t.Errorf("the second transaction with %d partitions writes %d records", n, records)
		}
		b.transact(1, 2)
		if _, bytes := b.transact(1, 2); bytes > 200 {
			t.Errorf("after one with %d partitions, small transactions still write %d bytes", n, bytes)
		}
	}
}

func TestListedPartitionsJoinOnlyWhenTheyAreAdded(t *testing.T) {
	b := newBench(t)
	b.init(-1, -1)
	b.transact(0, 1, 2)
	listed := func() string { return b.described() }
	b.check(
		step{b.add(100, 1, V2, 1), "ok"},
		step{b.verify(100, 1, 2), "TRANSACTION_ABORTABLE"},
		step{b.add(100, 1, V2, 2), "ok"},
		step{b.verify(100, 1, 2), "ok"},
		step{listed(), "[{t 1} {t 2}]"},
	)
	b.load() // no record says that partition 2 has joined
	b.check(
		step{b.add(100, 1, V2, 7), "ok"},
		step{b.end(100, 1, V2, true), "100/2"},
		step{b.told(), "[{app 100 2 true true [{t 0} {t 1} {t 2} {t 7}]}]"},
	)
}

// The former coordinator may still append a Prepare record without the partition. Only a record of the new one keeps that out of the log.
func TestNewCoordinatorWritesBeforeAPartitionJoins(t *testing.T) {
	b := newBench(t)
	b.init(-1, -1)
	b.transact(0, 1, 2)
	b.add(100, 1, V2, 0)
	b.load()
	before := len(b.log)
	b.check(step{b.add(100, 1, V2, 1), "ok"}, step{b.add(100, 1, V2, 2), "ok"})
	if written := len(b.log) - before; written != 1 {
		t.Errorf("the new coordinator has written %d records, want 1", written)
	}
}

func TestFirstProtocolListsNothingAhead(t *testing.T) {
	b := newBench(t)
	b.partitions = 3
	b.init(-1, -1)
	b.add(100, 0, V1, 0, 1, 2)
	b.end(100, 0, V1, false)
	b.complete()
	b.add(100, 0, V1, 0)
	b.load()
	b.check(step{b.verify(100, 0, 1), "TRANSACTION_ABORTABLE"})
}

func TestUsualPartitionsAreForgotten(t *testing.T) {
	for _, idle := range []bool{true, false} {
		b := newBench(t)
		b.init(-1, -1)
		b.transact(0, 1)
		for range 2 {
			b.now = b.now.Add(usualTime / 2)
			if idle {
				b.take(b.shard.Expire(b.now))
			} else {
				b.transact(0)
			}
		}
		d := b.shard.Describe("app")
		b.add(d.ProducerID, d.ProducerEpoch, V2, 0)
		b.load()
		b.check(step{b.described(), "[{t 0}]"})
	}
}

func TestListingAheadMakesNoRecordTooLarge(t *testing.T) {
	b := newBench(t)
	b.partitions = maxListedAhead / 4
	b.init(-1, -1)
	b.add(100, 0, V2, 0)
	b.shard.ids["app"].entries = int(b.partitions)
	b.add(100, 0, V2, 1)
	b.load()
	b.check(step{b.described(), "[{t 0} {t 1}]"})
}

// No timer fires here.
func TestNextTransactionBeginsWhenTheLastIsComplete(t *testing.T) {
	var soon []func()
	run := func() {
		for ; len(soon) > 0; soon = soon[1:] {
			soon[0]()
		}
	}
	var prepared Prepared
	cfg := DefaultConfig()
	cfg.Prepared = func(_ int32, p Prepared) { prepared = p }
	runtime := coordinator.NewRuntime(coordinator.Config{Now: func() time.Time { return time.Unix(1000, 0) },
		Go: func(f func()) { soon = append(soon, f) }, AfterFunc: func(time.Duration, func()) func() bool { return func() bool { return false } },
		NewShard: func(p int32) coordinator.Shard { return NewShard(p, cfg) }})
	s := NewService(runtime, ServiceConfig{Partitions: func() int32 { return 1 },
		AfterFunc: func(time.Duration, func()) {}})
	runtime.Lead(0, 1, emptyLog{})
	run()
	s.shards.On(0, func(shard *Shard, now time.Time) coordinator.Result {
		return shard.InitProducerID(initRequest(time.Minute, -1, -1), wire.Client{}, 100, now, func(Answer) {})
	})
	s.AddPartitions(partitionsOf(100, 0, 1), true, func(*kerr.Error) {})
	s.EndTxn(&kmsg.EndTxnRequest{Version: endV2Since, TransactionalID: "app", ProducerID: 100, Commit: true}, func(*kmsg.EndTxnResponse) {})
	got := "nothing"
	s.AddPartitions(partitionsOf(100, 1, 1), true, func(err *kerr.Error) { got = name(err) })
	run()
	before := got
	s.Complete(0, &prepared, func(*kerr.Error) {})
	run()
	if before != "nothing" || got != "ok" {
		t.Errorf("the answer is %s before the markers are written, and %s afterwards", before, got)
	}
}

// described returns the partitions that DescribeTransactions lists.
func (b *bench) described() string {
	var list []metadata.TopicPartition
	for _, t := range b.shard.Describe("app").Topics {
		for _, p := range t.Partitions {
			list = append(list, metadata.TopicPartition{Topic: t.Topic, Partition: p})
		}
	}
	return fmt.Sprint(list)
}
