package replica

import (
	"errors"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
)

// A damaged log must not be emptied while its replica can still be elected. If the empty replica became leader, the
// others would truncate their logs to nothing.
func TestDamagedLogIsKeptWhileItMayBeElected(t *testing.T) {
	w := newWorld(t, vfs.NewMem(), nil, nil)
	defer w.close()
	w.create("orders", 1)
	if got := w.append("orders", 0, "a"); got != "0 ok" {
		t.Fatal(got)
	}
	r := w.replica("orders", 0)
	r.damaged(r.log.Fence(&storage.DamageError{File: "some file", Err: errors.New("a bit flipped")}))
	eligible := led("orders", 0, 2, 1, 1)
	eligible.ISR = []int32{2}
	eligible.ELR = []int32{1}
	w.apply(eligible)
	asked := r.FetchPoint(1)
	lost := &Followed{Err: kerr.OffsetOutOfRange, DivergingEpoch: -1}
	if result := r.Follow(asked, lost); result != FollowBackOff || r.log.EndOffset() != 1 {
		t.Errorf("a replica that is eligible to lead: %v, its log ends at %d", result, r.log.EndOffset())
	}
	out := led("orders", 0, 2, 1, 2)
	out.ISR = []int32{2}
	w.apply(out)
	asked = r.FetchPoint(1)
	if result := r.Follow(asked, &Followed{Err: kerr.KafkaStorageError, DivergingEpoch: -1}); result != FollowBackOff || r.log.EndOffset() != 1 {
		t.Errorf("before the leader has verified its log: %v, the log ends at %d", result, r.log.EndOffset())
	}
	if result := r.Follow(asked, lost); result != FollowMoved || r.log.EndOffset() != 0 || r.Failure() != nil {
		t.Errorf("a replica that cannot lead: %v, its log ends at %d, failure %v", result, r.log.EndOffset(), r.Failure())
	}
}

// A damaged replica was the last one in sync, and stayed the leader although an intact one had only crashed.
func TestDamagedLeaderAsksOnceToBeComparedWithCrashedReplicas(t *testing.T) {
	w := newWorld(t, vfs.NewMem(), nil, nil)
	defer w.directory.Close() // reports the damage
	defer w.crash()
	w.create("orders", 1)
	r := w.replica("orders", 0)
	alone := func(epoch int32, crashed ...int32) []Report {
		change := led("orders", 0, 1, epoch, epoch)
		change.ISR = []int32{1}
		change.LastKnownELR = crashed
		w.apply(change)
		reports := r.manager.Reports()
		r.manager.Reported(reports)
		return reports
	}
	alone(1)
	r.damaged(r.log.Fence(&storage.DamageError{File: "some file", Err: errors.New("a bit flipped")}))
	if reports := alone(2); len(reports) > 0 {
		t.Errorf("without another replica that was in sync: %+v", reports)
	}
	if reports := alone(3, 2); len(reports) != 1 || !reports[0].Doubtful {
		t.Errorf("with one that has crashed: %+v", reports)
	}
	if reports := alone(4, 2); len(reports) > 0 {
		t.Errorf("after it was elected again: %+v", reports)
	}
}

// A bit flip can raise the last batch's leader epoch. Unless this counts as damage, the replica rejects all records
// as leader, because its log appears to be from a later epoch.
func TestLogFromTheFutureIsDamaged(t *testing.T) {
	w := newWorld(t, vfs.NewMem(), nil, nil)
	defer w.directory.Close() // reports the damage
	defer w.crash()
	w.create("orders", 1)
	r := w.replica("orders", 0)
	next := led("orders", 0, 2, 7, 1)
	next.ISR = []int32{2}
	r.log.AssignEpoch(7)
	w.apply(next)
	if r.Failure() != nil {
		t.Fatalf("a log that ends in the partition's leader epoch: %v", r.Failure())
	}
	r.log.AssignEpoch(135)
	next = led("orders", 0, 2, 8, 2)
	next.ISR = []int32{2}
	w.apply(next)
	if !errors.Is(r.Failure(), storage.ErrDamaged) {
		t.Errorf("a log that is ahead of its partition: %v, want damage", r.Failure())
	}
}

// TestUnreadableLeaderGivesUp shows that a leader that cannot read its log lets another in-sync
// replica lead, and that it stays in service if there is none.
func TestUnreadableLeaderGivesUp(t *testing.T) {
	for _, isr := range [][]int32{{1, 2}, {1}} {
		bad := false
		w := newWorld(t, vfs.NewFaulty(vfs.NewMem(), func(o vfs.Operation) error {
			if bad && o.Kind == vfs.KindRead {
				return syscall.EIO
			}
			return nil
		}), nil, nil)
		w.create("orders", 1)
		if got := w.append("orders", 0, "a"); got != "0 ok" {
			t.Fatal(got)
		}
		change := led("orders", 0, 1, 0, 1)
		change.ISR = isr
		w.apply(change)
		r := w.replica("orders", 0)
		read := func() partition.ReadResult {
			return r.Read(partition.ReadRequest{MaxBytes: 1 << 20, AtLeastOne: true, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
		}
		result := read()
		bad = true
		result.Slice.Failed()
		result.Slice.Release()
		bad = false
		result = read()
		result.Slice.Release()
		if len(isr) > 1 {
			if result.Err != kerr.KafkaStorageError || r.core.proposal == nil || len(r.core.proposal.ISR) != 1 || r.core.proposal.ISR[0].ID != 2 {
				t.Errorf("with another replica in sync: %v, proposal %+v", result.Err, r.core.proposal)
			}
		} else if result.Err != nil || r.Failure() != nil {
			t.Errorf("alone: %v, failure %v", result.Err, r.Failure())
		}
		w.close()
	}
}

// A follower with a full disk leaves the ISR once. If it has nothing to append afterwards, it must stay in the ISR when it
// has joined again.
func TestFollowerForgetsAFullDisk(t *testing.T) {
	w := newWorld(t, vfs.NewMem(), nil, nil)
	defer w.close()
	w.create("orders", 1)
	r := w.replica("orders", 0)
	r.followError(vfs.ErrNoSpace)
	r.fullSince = r.fullSince.Add(-fullPause)
	for step, want := range []struct {
		isr    []int32
		offset int64
	}{{[]int32{2, 1}, -1}, {[]int32{2}, 0}, {[]int32{2, 1}, 0}} {
		change := led("orders", 0, 2, 1, int32(step+1))
		change.ISR = want.isr
		w.apply(change)
		if got := r.FetchPoint(1).Offset; got != want.offset {
			t.Errorf("step %d, with the ISR %v: it fetches from %d, want %d", step, want.isr, got, want.offset)
		}
	}
}
