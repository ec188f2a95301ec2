package storage

import (
	"math/rand/v2"
	"testing"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// A snapshot that was removed when the log was cut came back after a power loss. By then the log
// was longer again, with other batches, and the snapshot was taken for theirs: a transaction
// that had ended was open for ever.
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
		mustAppend(t, l, data(2, false)) // only the leader that was has it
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
