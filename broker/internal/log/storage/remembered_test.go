package storage

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// remembered is what a log must know of a producer, however it was restarted, compacted or
// copied: otherwise it takes a batch twice, refuses the next one or accepts a fenced producer.
type remembered struct {
	epoch        int16
	next         int32 // sequence number
	lastOffset   int64 // of the last batch in this epoch, -1 without one
	transaction  int64 // first offset of the open transaction, -1 without one
	transactions bool
}

// rememberedRun writes to a compacted log, with producers that are idle most of the time.
type rememberedRun struct {
	t         testing.TB
	random    *rand.Rand
	cfg       Config
	disk      *vfs.Mem
	log       *Log
	producers []remembered
}

// append writes a batch of a producer, or of none. Its keys are replaced soon.
func (r *rememberedRun) append(id int) {
	b := record.NewBuilder(record.CodecNone)
	count := 1 + r.random.IntN(3)
	for range count {
		b.Append(epochStart.UnixMilli(), fmt.Append(nil, r.random.IntN(4)), make([]byte, 150), nil)
	}
	if id < 0 {
		mustAppend(r.t, r.log, b.Build(nil))
		return
	}
	p := &r.producers[id]
	b.SetProducer(int64(id), p.epoch, p.next)
	if p.transactions {
		b.SetTransactional()
	}
	info := mustAppend(r.t, r.log, b.Build(nil))
	p.next += int32(count)
	p.lastOffset = info.LastOffset
	if p.transactions && p.transaction < 0 {
		p.transaction = info.BaseOffset
	}
}

// end ends a transaction. Its marker raises the epoch (KIP-890) or does not.
func (r *rememberedRun) end(id int) {
	p := &r.producers[id]
	if p.transaction < 0 {
		return
	}
	if r.random.IntN(2) == 0 {
		p.epoch++
		p.next = 0
		p.lastOffset = -1
	}
	mustAppend(r.t, r.log, marker(int64(id), p.epoch, 1, uint16(r.random.IntN(2))))
	p.transaction = -1
}

// check compares the producers of a log with the model.
func (r *rememberedRun) check(l *Log, what string) {
	r.t.Helper()
	for id, want := range r.producers {
		if want.next == 0 && want.epoch == 0 {
			continue // it has not written yet
		}
		got := remembered{epoch: -1, lastOffset: -1, transactions: want.transactions}
		if p, known := l.producers.byID[int64(id)]; known {
			got.epoch = p.epoch
			got.transaction = p.txnStart
			if p.count > 0 {
				last := p.batches[p.count-1]
				got.next = last.lastSequence + 1
				got.lastOffset = last.lastOffset
			}
		}
		if got != want {
			r.t.Fatalf("%s: producer %d is remembered as %+v, want %+v", what, id, got, want)
		}
	}
}

// copied returns a log that a follower has copied from this one.
func (r *rememberedRun) copied() *Log {
	follower := mustOpen(r.t, vfs.NewMem(), r.cfg)
	err := readUpTo(r.log, r.log.EndOffset(), func(b record.Batch) error { return follower.AppendFollower(b) })
	if err != nil {
		r.t.Fatal(err)
	}
	return follower
}

// TestProducersAreRemembered restarts, compacts and copies a log and compares what it knows of
// its producers with a model.
func TestProducersAreRemembered(t *testing.T) {
	for seed := range slow.Size[uint64](10, 40) {
		r := &rememberedRun{t: t, random: rand.New(rand.NewPCG(seed, 3)), cfg: smallConfig(), disk: vfs.NewMem()}
		r.cfg.Compact = true
		r.cfg.DeleteRetention = 0
		r.log = mustOpen(t, r.disk, r.cfg)
		for id := range 8 {
			r.producers = append(r.producers, remembered{lastOffset: -1, transaction: -1, transactions: id%2 == 0})
		}
		for round := range 8 {
			for range 2 {
				r.append(r.random.IntN(len(r.producers)))
				r.end(r.random.IntN(len(r.producers)))
			}
			for range r.random.IntN(30) {
				r.append(-1)
			}
			if err := r.log.Sync(); err != nil {
				t.Fatal(err)
			}
			what := fmt.Sprintf("seed %d, round %d", seed, round)
			switch r.random.IntN(4) {
			case 0:
				stable := r.log.EndOffset()
				if first, open := r.log.FirstUnstableOffset(stable); open {
					stable = first
				}
				if err := NewCleaner(CleanerConfig{}).Clean(CleanCandidate{Log: r.log, LastStable: stable}, epochStart); err != nil {
					t.Fatal(err)
				}
				what += ", compacted"
			case 1:
				r.disk = r.disk.Crash(r.random)
				r.log = mustOpen(t, r.disk, r.cfg)
				what += ", crashed"
			case 2:
				if err := r.log.Close(); err != nil {
					t.Fatal(err)
				}
				r.log = mustOpen(t, r.disk, r.cfg)
				what += ", closed and opened"
			}
			r.check(r.log, what)
			r.check(r.copied(), what+", copied")
		}
	}
}

// A producer that writes old records, for example in a replay, is not idle. If a restart forgot it, the log would take the
// retry of its last batch for a new one.
func TestProducerOfOldRecordsOutlivesACrash(t *testing.T) {
	oldBatch := func() []byte {
		b := record.NewBuilder(record.CodecNone)
		b.SetProducer(7, 0, 0)
		b.Append(1, nil, []byte("from 1970"), nil)
		return b.Build(nil)
	}
	disk := vfs.NewMem()
	l := mustOpen(t, disk, smallConfig())
	mustAppend(t, l, oldBatch())
	if err := l.Sync(); err != nil {
		t.Fatal(err)
	}
	l = mustOpen(t, disk.Crash(rand.New(rand.NewPCG(1, 1))), smallConfig())
	if _, err := l.ApplyRetention(l.env.Now(), l.EndOffset()); err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, oldBatch())
	if l.EndOffset() != 1 {
		t.Errorf("the log has %d records, want 1", l.EndOffset())
	}
}
