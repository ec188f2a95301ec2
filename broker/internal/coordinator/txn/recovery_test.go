package txn

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestRecoveryOfTheQuorumFencesProducers(t *testing.T) {
	b := newBench(t)
	check := func(what, got, want string) {
		t.Helper()
		if got != want {
			t.Fatalf("%s: %s, want %s", what, got, want)
		}
	}
	check("first start", b.init(-1, -1), "100/0")
	check("first partition", b.add(100, 0, V1, 0), "ok")

	b.load()
	b.fresh = 5000
	b.shard.cfg.Generation.FirstProducerID = b.fresh
	commit := &kmsg.EndTxnRequest{TransactionalID: "app", ProducerID: 100, Commit: true}
	b.take(b.shard.End(commit, -1, b.now, func(a Answer) { check("commit", name(a.Err), "PRODUCER_FENCED") }))
	check("another partition", b.add(100, 0, V1, 1), "PRODUCER_FENCED")
	check("a new epoch for the old producer", b.init(100, 0), "PRODUCER_FENCED")

	b.take(b.shard.Loaded(b.now))
	b.take(b.shard.Expire(b.now))
	if len(b.prepared) != 1 || b.prepared[0].Commit {
		t.Fatalf("prepared %+v, want one abort", b.prepared)
	}
	b.take(b.shard.Complete(&b.prepared[0], b.now, func(*kerr.Error) {}))
	check("restart after the abort", b.init(-1, -1), "5000/0")
	check("next transaction", b.add(5000, 0, V1, 0), "ok")
}
