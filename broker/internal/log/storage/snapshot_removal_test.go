package storage

import (
	"math/rand/v2"
	"testing"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// A snapshot removed by truncation must not reappear after a power failure. If the log has grown again since, the
// stale snapshot would be applied to different batches, and could leave a finished transaction open forever.
func TestRemovedSnapshotsStayRemoved(t *testing.T) {
	data := func(id int64, transactional bool) []byte {
		b := record.NewBuilder(record.CodecNone)
		b.SetProducer(id, 0, 0)
		if transactional {
			b.SetTransactional()
		}
		b.Append(epochStart.UnixMilli(), nil, []byte("x"), nil)
		return b.Build(nil)
	}
	for seed := range uint64(40) {
		disk := vfs.NewMem()
		l := mustOpen(t, disk, smallConfig())
		mustAppend(t, l, data(1, true))
		mustAppend(t, l, data(2, false)) // only the previous leader has this batch
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		l = mustOpen(t, disk, smallConfig())
		if err := l.TruncateTo(1); err != nil {
			t.Fatal(err)
		}
		mustAppend(t, l, marker(1, 0, 0, markerAbort))
		mustAppend(t, l, data(3, false))
		if err := l.Sync(); err != nil {
			t.Fatal(err)
		}
		l = mustOpen(t, disk.Crash(rand.New(rand.NewPCG(seed, 1))), smallConfig())
		mustAppend(t, l, data(4, false))
		if err := l.TruncateTo(3); err != nil { // the producers are taken from the newest snapshot
			t.Fatal(err)
		}
		if first, open := l.FirstUnstableOffset(l.EndOffset()); open || l.EndOffset() != 3 {
			t.Fatalf("seed %d: the log ends at %d, a transaction is open since %d: %v", seed, l.EndOffset(), first, open)
		}
	}
}
