package brokertest_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/leatlog/leat/broker/brokertest"
	"github.com/leatlog/leat/internal/testenv/await"
)

// deleteBefore deletes the records of partition 0 before an offset.
func deleteBefore(t *testing.T, a *kadm.Client, topic string, offset int64) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, offset, -1)
	if responses, err := a.DeleteRecords(testContext(t), offsets); err != nil || responses.Error() != nil {
		t.Fatal(err, responses.Error())
	}
}

// The end for consumers of committed records is never before the start, and the rest of the transaction stays hidden.
func TestDeleteRecordsOfAnOpenTransaction(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	createTopic(t, b, "orders", 1, nil)
	plain := newClient(t, b)
	open := newClient(t, b, kgo.TransactionalID("open"), kgo.TransactionTimeout(10*time.Minute))
	if err := open.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	for n, producer := range []*kgo.Client{plain, open, plain, open, plain} {
		if err := producer.ProduceSync(testContext(t), &kgo.Record{Topic: "orders", Value: value(n)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	a := kadm.NewClient(plain)
	deleteBefore(t, a, "orders", 2)
	ends, err := a.ListCommittedOffsets(testContext(t), "orders")
	if end := ends["orders"][0]; err != nil || end.Offset != 2 {
		t.Fatalf("the stable offset is %d, want the start, 2: %v, %v", end.Offset, err, end.Err)
	}
	reader := newClient(t, b, kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"orders": {0: kgo.NewOffset().At(2)}}))
	if err := open.EndTransaction(testContext(t), kgo.TryAbort); err != nil {
		t.Fatal(err)
	}
	if got := poll(t, reader, 2)[0]; got[0].Offset != 2 || got[1].Offset != 4 {
		t.Errorf("read the offsets %d and %d, want 2 and 4", got[0].Offset, got[1].Offset)
	}
}

func TestLargestTimestampAfterDeleteRecordsAndTransactions(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	createTopic(t, b, "orders", 1, nil)
	c := newClient(t, b, kgo.TransactionalID("writer"))
	if err := c.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	for _, age := range []time.Duration{time.Minute, 3 * time.Hour, time.Hour, 2 * time.Hour} {
		if err := c.ProduceSync(testContext(t), &kgo.Record{Topic: "orders", Timestamp: time.Now().Add(-age)}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	a := kadm.NewClient(newClient(t, b))
	newest := func() int64 {
		found, err := a.ListMaxTimestampOffsets(testContext(t), "orders")
		if err != nil || found.Error() != nil {
			t.Fatal(err, found.Error())
		}
		return found["orders"][0].Offset
	}
	deleteBefore(t, a, "orders", 1)
	if got := newest(); got != 2 {
		t.Errorf("the newest record that is left has offset 2, not %d", got)
	}
	if err := c.EndTransaction(testContext(t), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	await.True(t, "the marker is the newest record, as in Kafka", func() bool { return newest() == 4 })
}
