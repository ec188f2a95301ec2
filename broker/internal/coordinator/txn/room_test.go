package txn

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/wire"
)

func TestFloodOfIDsDisplacesOnlyItsOwnIdleOnes(t *testing.T) {
	b := newBench(t)
	expired := map[string]int{}
	refused := 0
	room := Room{IDs: func() int { return 40 }, Refused: func(_, _ wire.Client) { refused++ },
		Expired: func(client wire.Client, ids int) { expired[client.Principal] += ids }}
	b.shard.cfg.Room = room
	create := func(user, id string, open bool) (got Answer) {
		b.now = b.now.Add(time.Millisecond)
		b.fresh++
		r := &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}
		b.take(b.shard.InitProducerID(r, wire.Client{Principal: user}, b.fresh, b.now, func(a Answer) { got = a }))
		if open && got.Err == nil {
			add := &Partitions{TransactionalID: id, ProducerID: got.ProducerID, Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: "t", Partitions: []int32{0}}}}
			b.take(b.shard.AddPartitions(add, false, b.now, func(*kerr.Error) {}))
		}
		return got
	}
	create("light", "oldest", false)
	create("heavy", "open", true)
	for n := range 200 {
		if n%50 == 49 { // a failover changes nothing
			b.load()
			b.shard.cfg.Room = room
		}
		if err := create("heavy", fmt.Sprint("idle-", n), false).Err; err != nil {
			t.Fatalf("id %d: %v", n, err)
		}
	}
	for id, want := range map[string]bool{"oldest": true, "open": true, "idle-0": false, "idle-170": false, "idle-190": true} {
		if got := b.shard.ids[id] != nil; got != want {
			t.Errorf("%s exists: %v, want %v", id, got, want)
		}
	}
	if len(expired) != 1 || expired["heavy"] != 202-len(b.shard.ids) {
		t.Errorf("%d ids are left, and these were reported as expired: %v", len(b.shard.ids), expired)
	}

	var last Answer
	for n := range 40 {
		last = create("heavy", fmt.Sprint("open-", n), true)
	}
	if last.Err == nil || !last.Err.Retriable || refused == 0 {
		t.Errorf("a client with only open transactions got %v", last.Err)
	}
	if err := create("light", "new", false).Err; err != nil || b.shard.ids["oldest"] == nil {
		t.Errorf("the light client got %v, or has lost its idle id", err)
	}
	ids := len(b.shard.ids)
	b.load()
	if len(b.shard.ids) != ids || b.shard.shares.Used() != ids {
		t.Errorf("the next coordinator has %d ids and counts %d, want %d", len(b.shard.ids), b.shard.shares.Used(), ids)
	}
}
