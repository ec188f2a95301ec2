package replica

import (
	"testing"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// A copy continues while the leader's log stays the same, and begins again when it does not.
func TestCopyBeginsAgainAfterFurtherRemovals(t *testing.T) {
	w := newWorld(t, vfs.NewMem(), nil, nil)
	defer w.close()
	follow := func(epoch int32) {
		change := led("table", 0, 2, epoch, epoch)
		change.ISR = []int32{2}
		w.apply(change)
	}
	w.create("table", 1)
	follow(1)
	r := w.replica("table", 0)
	for i, step := range []struct {
		epoch         int32
		removals, end int64
	}{{1, 5, 0}, {1, 5, 1}, {1, 5, 2}, {1, 6, 0}, {1, 6, 1}, {2, 6, 0}, {2, 6, 1}} {
		if step.epoch != r.leaderEpoch() {
			follow(step.epoch)
		}
		asked := r.FetchPoint(step.epoch)
		records := record.Batch(batch("v"))
		records.SetBaseOffset(asked.Offset)
		records.SetLeaderEpoch(1)
		r.Follow(asked, &Followed{Records: records, DivergingEpoch: -1, Incomplete: true, Removals: step.removals})
		if end := r.Log().EndOffset(); end != step.end {
			t.Fatalf("step %d: the log ends at %d, want %d", i, end, step.end)
		}
	}
}

// Only a copy that makes progress keeps tombstones, and a replica that may be elected is never emptied.
func TestWhoCopiesAgain(t *testing.T) {
	p := NewPartition(1, 100)
	fx := new(Effects)
	now := time.Unix(0, 0)
	p.Become(&metadata.Partition{Replicas: []int32{1, 2, 3, 4}, ISR: []int32{1, 2}, ELR: []int32{3}, Leader: 1}, fx)
	if p.BehindRemovals(2, 10, now) || p.BehindRemovals(3, 10, now) || p.BehindRemovals(4, 100, now) || p.BeingCopied(now) {
		t.Error("a replica with all committed records must copy again")
	}
	fetch := func(offset int64, after time.Duration) (keeps bool) {
		now = now.Add(after)
		p.FollowerFetched(4, 1, 0, offset, now, fx)
		p.BehindRemovals(4, offset, now)
		return p.BeingCopied(now)
	}
	if !fetch(0, 0) || !fetch(10, DefaultLag) || !fetch(20, DefaultLag) {
		t.Error("tombstones are removed during a copy")
	}
	if fetch(20, 2*DefaultLag) || fetch(-1, 0) || fetch(20, 0) {
		t.Error("tombstones are kept for a copy that is stuck")
	}
	if !fetch(30, 0) || fetch(100, 0) {
		t.Error("tombstones are not kept exactly until the copy is complete")
	}
}
