package txn

import (
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/coordinator"
)

// openInEpoch returns a bench on which producer 100 has an open transaction of the second protocol.
func openInEpoch(t *testing.T, epoch int16) *bench {
	b := newBench(t)
	b.shard.cfg.FirstEpoch = epoch
	b.init(-1, -1)
	b.check(step{b.add(100, epoch, V2, 1), "ok"})
	return b
}

func (b *bench) timeOut() {
	b.now = b.now.Add(time.Minute)
	b.take(b.shard.Expire(b.now))
}

// KAFKA-20090. A producer can continue after a timeout in two ways, and both must give it a new producer id.
func TestTimeoutInTheLastEpoch(t *testing.T) {
	for name, resume := range map[string]func(*bench) string{
		"EndTxn":         func(b *bench) string { return b.end(100, LastUsableEpoch, V2, abort) },
		"InitProducerID": func(b *bench) string { return b.init(100, LastUsableEpoch) },
	} {
		t.Run(name, func(t *testing.T) {
			b := openInEpoch(t, LastUsableEpoch)
			b.timeOut()
			b.check(step{resume(b), "CONCURRENT_TRANSACTIONS"})
			b.complete()
			b.check(
				step{b.add(100, fencingEpoch, V2, 1), "PRODUCER_FENCED"},
				step{resume(b), "101/0"},
			)
			b.load()
			b.check(
				step{resume(b), "101/0"},
				step{b.end(100, LastUsableEpoch, V2, commit), "PRODUCER_FENCED"},
				step{b.add(101, 0, V2, 1), "ok"},
				step{b.end(101, 0, V2, commit), "101/1"},
				step{b.told(), "[{app 101 1 true true [{t 1}]}]"},
			)
		})
	}
}

// KAFKA-19367.
func TestTakeoverInTheLastEpoch(t *testing.T) {
	b := openInEpoch(t, LastUsableEpoch)
	b.check(
		step{b.init(-1, -1), "CONCURRENT_TRANSACTIONS"},
		step{b.told(), "[{app 100 32767 false true [{t 1}]}]"},
	)
	b.complete()
	b.check(
		step{b.init(-1, -1), "101/0"},
		step{b.init(100, LastUsableEpoch), "PRODUCER_FENCED"},
		step{b.end(100, LastUsableEpoch, V2, abort), "PRODUCER_FENCED"},
		step{b.add(101, 0, V1, 1), "ok"},
		step{b.end(101, 0, V1, commit), "101/0"},
	)
	b.complete()
	// The successor's commit must not confirm the aborted transaction.
	b.check(step{b.end(100, LastUsableEpoch, V2, commit), "PRODUCER_FENCED"})
}

// The previous producer's requests arrive before its successor has retried InitProducerID.
func TestProducerFencedByASuccessorStaysFenced(t *testing.T) {
	for epoch, successor := range map[int16]string{5: "100/7", LastUsableEpoch: "101/0"} {
		b := openInEpoch(t, epoch)
		b.check(step{b.init(-1, -1), "CONCURRENT_TRANSACTIONS"})
		b.complete()
		b.load()
		b.check(
			step{b.end(100, epoch, V2, abort), "PRODUCER_FENCED"},
			step{b.init(100, epoch), "PRODUCER_FENCED"},
			step{b.init(-1, -1), successor},
		)
	}
}

// KAFKA-20785.
func TestCommitAfterATimeoutIsFenced(t *testing.T) {
	b := openInEpoch(t, 5)
	b.timeOut()
	b.complete()
	b.check(
		step{b.end(100, 5, V2, commit), "PRODUCER_FENCED"},
		step{b.end(100, 5, V2, abort), "100/6"},
	)
}

// KAFKA-20310 and KAFKA-20357.
func TestRetriesOutliveTheCoordinator(t *testing.T) {
	for epoch, next := range map[int16]string{5: "100/6", LastUsableEpoch: "101/0"} {
		b := newBench(t)
		b.shard.cfg.FirstEpoch = epoch
		b.init(-1, -1)
		b.check(step{b.init(100, epoch), next})
		b.load()
		b.check(step{b.init(100, epoch), next})

		b = openInEpoch(t, epoch)
		b.check(step{b.end(100, epoch, V2, commit), next})
		b.load()
		b.complete()
		b.load()
		b.check(step{b.end(100, epoch, V2, commit), next})
	}
}

func TestOnlyTheOwnerAbortsWithInitProducerID(t *testing.T) {
	b := openInEpoch(t, 5)
	b.check(
		step{b.init(100, 4), "PRODUCER_FENCED"},
		step{b.state(), "Ongoing"},
		step{b.init(100, 5), "CONCURRENT_TRANSACTIONS"},
	)
	b.complete()
	b.check(step{b.init(100, 5), "100/6"})
}

// Pre-release versions could store these states.
func TestStoredOverflowIsCompleted(t *testing.T) {
	for state, epoch := range map[State]int16{Ongoing: fencingEpoch, PrepareCommit: math.MinInt16} {
		b := openInEpoch(t, 0)
		stored := b.shard.ids["app"].with(state, b.now)
		stored.epoch = epoch
		b.log = append(b.log, stored.record())
		b.load()
		b.end(100, fencingEpoch, V2, commit)
		b.check(step{b.told(), "[{app 100 32767 true true [{t 1}]}]"})
		b.complete()
		b.init(-1, -1)
		if d := b.shard.Describe("app"); d.ProducerID != 101 {
			t.Errorf("%v: the transactional id continues as %+v", state, d)
		}
	}
}

func TestRefusedRecordDoesNotCountAsTheFirstAfterATakeover(t *testing.T) {
	b := openInEpoch(t, 0)
	b.load()
	b.shard.AddPartitions(partitionsOf(100, 0, 2), true, b.now, func(*kerr.Error) {}).Done(b.now, coordinator.ErrTooLarge)
	before := len(b.log)
	b.check(step{b.add(100, 0, V2, 1), "ok"})
	if len(b.log) == before {
		t.Error("a partition has joined before the new coordinator wrote a record")
	}
}
