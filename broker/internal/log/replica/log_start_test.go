package replica

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// batchAt builds a leader's batch with the offsets from base to next, exclusive.
func batchAt(base, next int64, epoch int32) []byte {
	b := record.NewBuilder(record.CodecNone)
	for range next - base {
		b.Append(time.Now().UnixMilli(), nil, []byte("x"), nil)
	}
	built := record.Batch(b.Build(nil))
	built.SetBaseOffset(base)
	built.SetLeaderEpoch(epoch)
	return built
}

func TestFollowerCopiesLogThatStartsInsideBatch(t *testing.T) {
	for name, prepare := range map[string]func(*Replica) error{
		"emptied at the leader's start": func(r *Replica) error { return r.log.ResetTo(5) },
		"diverged below it":             func(r *Replica) error { return r.log.AppendFollower(batchAt(0, 5, 0)) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, vfs.NewMem(), nil, nil)
			defer w.close()
			w.create("orders", 0)
			change := led("orders", 0, 2, 1, 1)
			change.ISR = []int32{2}
			w.apply(change)
			r := w.replica("orders", 0)
			if err := prepare(r); err != nil {
				t.Fatal(err)
			}
			r.Follow(r.FetchPoint(1), &Followed{Records: batchAt(3, 10, 1), HighWatermark: 10, LogStart: 5, DivergingEpoch: -1})
			if start, end := r.log.StartOffset(), r.log.EndOffset(); start != 5 || end != 10 {
				t.Errorf("the log has the offsets %d to %d, want 5 to 10", start, end)
			}
		})
	}
}

// leaderWithRecords returns a leader whose four records are from epoch 0. change describes its next epoch.
func leaderWithRecords(t *testing.T, change *metadata.PartitionChange) *Replica {
	w := newWorld(t, vfs.NewMem(), nil, nil)
	t.Cleanup(w.close)
	w.create("orders", 1)
	for range 4 {
		w.append("orders", 0, "x")
	}
	w.apply(change)
	return w.replica("orders", 0)
}

func TestLeaderlessReplicaInheritsStart(t *testing.T) {
	m := leaderWithRecords(t, led("orders", 0, -1, 1, 1)).manager
	m.InheritStart(topicID("orders"), 0, 1, 2)
	m.InheritStart(topicID("orders"), 0, 0, 3) // from an earlier epoch
	if got := m.Reports(); len(got) != 1 || got[0].Start != 2 {
		t.Errorf("the reports are %+v, want the start 2", got)
	}
}

func TestFollowerStartsOverIfItsEpochWasDeleted(t *testing.T) {
	r := leaderWithRecords(t, led("orders", 0, 1, 1, 1))
	if _, err := r.deleteAndWait(4); err != nil {
		t.Fatal(err)
	}
	for lastEpoch, want := range map[int32]*kerr.Error{-1: nil, 0: kerr.OffsetOutOfRange, 1: nil} {
		if got := r.ReadFollower(partition.ReadRequest{Offset: 4, CurrentLeaderEpoch: 1, LastFetchedEpoch: lastEpoch}, 2, 7); got.Err != want {
			t.Errorf("a follower with the last epoch %d gets %v, want %v", lastEpoch, got.Err, want)
		}
	}
}

func TestThrottleDoesNotWithholdTheProducersOfAnEmptyLog(t *testing.T) {
	change := led("orders", 0, 1, 1, 1)
	change.ISR = []int32{1}
	r := leaderWithRecords(t, change)
	if _, err := r.deleteAndWait(4); err != nil {
		t.Fatal(err)
	}
	r.throttledLeader.Store(true)
	r.manager.leading.set(1)
	r.manager.leading.took(r.manager.clock.Now(), 1<<20)
	fetch := partition.ReadRequest{Offset: 4, LogStart: partition.LacksProducers, CurrentLeaderEpoch: 1, LastFetchedEpoch: -1}
	if got := r.ReadFollower(fetch, 2, 7); got.Err != nil || got.Producers == nil {
		t.Errorf("the follower gets the producers %q, and the error %v", got.Producers, got.Err)
	}
}

func TestFollowerReportsWhyItCannotCopy(t *testing.T) {
	r := leaderWithRecords(t, led("orders", 0, 2, 1, 1))
	r.Follow(r.FetchPoint(1), &Followed{Records: batchAt(3, 10, 1), DivergingEpoch: -1})
	if r.CopyError() == nil {
		t.Error("a batch that overlaps the log isn't reported")
	}
	r.Follow(r.FetchPoint(1), &Followed{Records: batchAt(4, 10, 1), DivergingEpoch: -1})
	if err := r.CopyError(); err != nil {
		t.Errorf("after a valid batch: %v", err)
	}
}

func TestLeaderKeepsRecordsThatFollowerHasDeleted(t *testing.T) {
	for name, test := range map[string]struct {
		isr    []int32
		minISR metadata.MinInSync
		later  time.Duration
		start  int64
		recopy bool
	}{
		"out of sync":          {isr: []int32{1}, recopy: true},
		"in sync":              {isr: []int32{1, 2}},
		"needed forever":       {isr: []int32{1, 2}, minISR: 2, start: 3},
		"needed, but not back": {isr: []int32{1}, minISR: 2, recopy: true},
		"expired on both logs": {isr: []int32{1}, later: 365 * 24 * time.Hour, start: 3},
	} {
		t.Run(name, func(t *testing.T) {
			change := led("orders", 0, 1, 1, 1)
			change.ISR = test.isr
			r := leaderWithRecords(t, change)
			r.step(func(p *Partition, _ *Effects) { p.SetMinISR(test.minISR) })
			fetch := partition.ReadRequest{Offset: 4, LogStart: 3, CurrentLeaderEpoch: 1}
			r.ReadFollower(fetch, 2, 7)
			for range lackingChecks {
				if err := r.compareStarts(time.Now().Add(test.later)); err != nil {
					t.Fatal(err)
				}
			}
			if got := r.ReadFollower(fetch, 2, 7); got.LogStart != test.start || got.Incomplete != test.recopy {
				t.Errorf("the leader starts at %d, and asks for a new copy: %v. Want %d and %v", got.LogStart, got.Incomplete, test.start, test.recopy)
			}
		})
	}
}
