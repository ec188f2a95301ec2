package broker_test

import (
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/testenv/await"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// TestDiskFull: a client is refused with the storage error while the disk is full,
// reads what is there, and writes again when there is room.
func TestDiskFull(t *testing.T) {
	var quota vfs.Quota
	quota.Set(1 << 40)
	b := brokertest.Start(t, onDisk(vfs.NewFaulty(vfs.NewMem(), quota.Before)))
	created, err := kadm.NewClient(crashClient(t, b)).CreateTopic(crashContext(t), 1, 1, nil, "orders")
	if err != nil || created.Err != nil {
		t.Fatal(err, created.Err)
	}
	// One try only: the client would try again until there is room.
	c := crashClient(t, b, kgo.RecordRetries(0), kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.AllISRAcks()))
	produce := func(value string) error {
		return c.ProduceSync(crashContext(t), &kgo.Record{Topic: "orders", Value: []byte(value)}).FirstErr()
	}
	if err := produce("before"); err != nil {
		t.Fatal(err)
	}
	quota.Set(0)
	if err := produce("refused"); !errors.Is(err, kerr.KafkaStorageError) {
		t.Errorf("produce on a full disk: %v", err)
	}
	if got := readAll(t, b, "orders")[0]; len(got) != 1 || got[0] != "before" {
		t.Errorf("read on a full disk: %v", got)
	}
	quota.Set(1 << 40)
	if err := produce("after"); err != nil {
		t.Errorf("produce when there is room again: %v", err)
	}
	if got := readAll(t, b, "orders")[0]; len(got) != 2 || got[0] != "before" || got[1] != "after" {
		t.Errorf("records: %v", got)
	}
}

// The disk of a coordinator fills up while it stores the end of an aborted transaction. The first records of the next one are already
// waiting at two brokers. One of them was once told to go ahead, because the disk still had room for the short record that confirms an
// answer. The next coordinator then repeated the abort, and the transaction was committed without that record.
func TestCoordinatorsDiskFillsBetweenTwoTransactions(t *testing.T) {
	slow.Extra(t)
	const shortBatch = 100 // bytes: less than the state of a transaction
	var (
		filling atomic.Bool
		full    atomic.Pointer[string] // the file that has no room for another state
		refused atomic.Bool
	)
	cluster := brokertest.StartCluster(t, 3, onDisk(vfs.NewFaulty(vfs.NewMem(), func(o vfs.Operation) error {
		switch {
		case !filling.Load() || o.Kind != vfs.KindWrite || !strings.HasSuffix(o.Path, ".log"):
		case strings.Contains(o.Path, "orders-") && !refused.Load():
			time.Sleep(30 * time.Millisecond) // slow markers, which the next transaction has to wait for
		case !strings.Contains(o.Path, metadata.TransactionsTopic):
		case full.CompareAndSwap(nil, &o.Path): // the decision to abort, which the leader writes first
		case o.Path == *full.Load() && o.Size > shortBatch:
			refused.Store(true)
			return vfs.ErrNoSpace
		}
		return nil
	})))
	ctx := crashContext(t)
	connect := func(opts ...kgo.Opt) *kgo.Client {
		return crashClient(t, cluster.Node(0), append(opts, kgo.Dialer(new(net.Dialer).DialContext), kgo.MetadataMinAge(10*time.Millisecond),
			kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }))...)
	}
	c := connect(kgo.TransactionalID("shop"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if _, err := kadm.NewClient(c).CreateTopic(ctx, 3, 3, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	transact := func(value string, beforeEnd func(), end kgo.TransactionEndTry) {
		t.Helper()
		if err := c.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		var records []*kgo.Record
		for p := range int32(3) {
			records = append(records, &kgo.Record{Topic: "orders", Partition: p, Value: []byte(value)})
		}
		if err := c.ProduceSync(ctx, records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
		beforeEnd()
		if err := c.EndTransaction(ctx, end); err != nil {
			t.Fatal(err)
		}
	}
	transact("first", func() {}, kgo.TryCommit)
	transact("aborted", func() { filling.Store(true) }, kgo.TryAbort)
	transact("last", func() {}, kgo.TryCommit)
	if !refused.Load() {
		t.Fatal("the disk has refused nothing")
	}
	transact("end", func() {}, kgo.TryCommit)

	reader := connect(kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	var got [3]string
	for ends := 0; ends < len(got) && ctx.Err() == nil; {
		for _, r := range reader.PollFetches(ctx).Records() {
			got[r.Partition] += " " + string(r.Value)
			if string(r.Value) == "end" {
				ends++
			}
		}
	}
	for p, values := range got {
		if values != " first last end" {
			t.Errorf("partition %d has%s", p, values)
		}
	}
}

// smallDisk is a disk in memory that reports how much of its size the files leave.
type smallDisk struct {
	*vfs.Mem
	size int64
}

func (d smallDisk) Space(string) (free, total uint64, err error) {
	return uint64(max(0, d.size-d.used("data"))), uint64(d.size), nil
}

func (d smallDisk) used(name string) (bytes int64) {
	if info, err := d.Stat(name); err == nil && !info.IsDir {
		return info.Size
	}
	names, _ := d.List(name) // it may have been removed in the meantime
	for _, inside := range names {
		bytes += d.used(name + "/" + inside)
	}
	return bytes
}

// TestFullDiskIsFreedByRetention: a partition with a single segment fills the disk. A new group can
// still read and commit. A lower retention helps long before the next regular check, although what it
// keeps is larger than the free space.
func TestFullDiskIsFreedByRetention(t *testing.T) {
	slow.Extra(t)
	for setting, value := range map[string]string{"retention.ms": "1", "retention.bytes": "3000000"} {
		t.Run(setting, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t, onDisk(smallDisk{vfs.NewMem(), 10 << 20}), brokertest.Set("disk.min.free.bytes", "2097152"),
				brokertest.Set("log.retention.check.interval.ms", "3600000"))
			ctx := crashContext(t)
			admin := kadm.NewClient(crashClient(t, b))
			if _, err := admin.CreateTopic(ctx, 1, 1, nil, "orders"); err != nil {
				t.Fatal(err)
			}
			c := crashClient(t, b, kgo.RecordRetries(0), kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
			produce := func(size int) error {
				return c.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: make([]byte, size)}).FirstErr()
			}
			for _, size := range []int{200_000, 10_000, 500} {
				err := produce(size)
				for err == nil {
					err = produce(size)
				}
				if !errors.Is(err, kerr.KafkaStorageError) {
					t.Fatal(err)
				}
			}

			member := crashClient(t, b, kgo.ConsumerGroup("new"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
			if err := member.PollRecords(ctx, 1).Err(); err != nil {
				t.Fatalf("read in a new group: %v", err)
			}
			if err := member.CommitUncommittedOffsets(ctx); err != nil {
				t.Fatalf("commit in a new group: %v", err)
			}

			if _, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: setting, Value: &value}}, "orders"); err != nil {
				t.Fatal(err)
			}
			await.True(t, "retention to remove records", func() bool {
				starts, err := admin.ListStartOffsets(ctx, "orders")
				return err == nil && starts["orders"][0].Offset > 0
			})
			await.True(t, "a write to succeed", func() bool { return produce(200_000) == nil })
			if setting == "retention.bytes" {
				dirs, err := admin.DescribeBrokerLogDirs(ctx, b.Running().NodeID(), kadm.TopicsSet{"orders": {0: {}}})
				if kept := dirs.Size(); err != nil || kept < 3_000_000 {
					t.Errorf("only %d bytes were kept: %v", kept, err)
				}
			}
		})
	}
}
