package storage

import (
	"reflect"
	"strings"
	"testing"

	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// An undetected bit flip in a transaction index would make read_committed consumers see aborted records, or miss
// committed ones.
func TestFlippedBitsInTransactionIndexesAreMendedFromTheBatches(t *testing.T) {
	cfg := smallConfig()
	cfg.SegmentBytes = 600
	disk := vfs.NewMem()
	l := mustOpen(t, disk, cfg)
	for i := range int32(12) {
		for id := int64(1); id <= 2; id++ { // each begins in one segment and ends in another
			b := record.NewBuilder(record.CodecNone)
			b.SetTransactional()
			b.SetProducer(id, 0, i)
			b.Append(epochStart.UnixMilli(), nil, make([]byte, 100), nil)
			mustAppend(t, l, b.Build(nil))
		}
		if i%3 == 2 {
			mustAppend(t, l, marker(1, 0, 0, markerAbort))
		}
		if i%4 == 3 {
			mustAppend(t, l, marker(2, 0, 0, uint16(i/4)%2)) // aborts and commits
		}
	}
	want, err := l.AbortedTransactions(nil, 0, l.EndOffset())
	if err != nil || len(want) < 5 {
		t.Fatal(want, err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	names, err := disk.List(l.Dir())
	if err != nil {
		t.Fatal(err)
	}
	flipped := 0
	for _, name := range names {
		if !strings.HasSuffix(name, abortedSuffix) {
			continue
		}
		size := fileSize(t, disk, l.path(name))
		for at := range size + 1 {
			damaged := disk.Kill()
			if at < size {
				flipBit(t, damaged, l.path(name), at, int(at%8))
			} else if err := damaged.Remove(l.path(name)); err != nil { // a missing file must not pass for an empty one
				t.Fatal(err)
			}
			flipped++
			again := mustOpen(t, damaged, cfg)
			if got, err := again.AbortedTransactions(nil, 0, again.EndOffset()); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("byte %d of %s: aborted are %v, want %v, %v", at, name, got, want, err)
			}
			// The file is whole again.
			if err := again.Close(); err != nil {
				t.Fatal(err)
			}
			data, err := vfs.ReadSmallFile(damaged, l.path(name), snapshotLimit)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := decodeAborted(data); err != nil {
				t.Fatalf("byte %d of %s: %v", at, name, err)
			}
		}
	}
	if flipped < 3*abortedEntrySize {
		t.Errorf("only %d bytes were tried", flipped)
	}
}
