package replica

import (
	"testing"
	"time"

	"github.com/leatlog/leat/broker/internal/log/vfs"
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
