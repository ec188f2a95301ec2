package service

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator/group"
	"github.com/leatlog/leat/broker/internal/coordinator/txn"
	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// A shard whose appends fail is reloaded repeatedly, and reports its prepared transactions each time. Each report
// used to start another marker writer, until the writers starved all other work.
func TestEndsThatAreToldAgainAreWorkedOffOnce(t *testing.T) {
	begun := 0
	c := New(Config{
		Image:   metadata.Empty,
		Replica: func(metadata.UUID, int32) (*replica.Replica, *kerr.Error) { return nil, kerr.NotLeaderForPartition },
		Now:     func() time.Time { return time.Unix(1000, 0) }, AfterFunc: func(time.Duration, func()) func() bool { return func() bool { return false } },
		Go:  func(func()) { begun++ },
		Ask: func(int32, kmsg.Request, func(kmsg.Response, error)) {}, NewProducerID: func(func(int64, *kerr.Error)) {},
		Groups: group.DefaultConfig(), Transactions: txn.DefaultConfig(),
	})
	t.Cleanup(c.Close)
	expect := func(what string, want int) {
		t.Helper()
		if begun != want {
			t.Errorf("%s: %d were begun, not %d", what, begun, want)
		}
	}
	first := txn.Prepared{TransactionalID: "app", ProducerID: 7, Decided: 1}
	c.Transactions.prepared(0, first)
	expect("of a partition that is not led", 0)
	c.Transactions.lead(0, 3)
	c.Transactions.prepared(0, first)
	c.Transactions.prepared(0, first)
	expect("the same twice", 1)
	second := first
	second.Decided = 2
	c.Transactions.prepared(0, second)
	expect("the next one of the producer", 2)
	c.Transactions.lead(0, 4)
	c.Transactions.prepared(0, second)
	expect("in another epoch", 3)
}
