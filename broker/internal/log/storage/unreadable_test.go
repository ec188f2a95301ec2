package storage

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/kafka/record"
)

// The first record of the corrupt batch is readable, but must not replace the one before it.
func TestCompactionPassesUnreadableBatches(t *testing.T) {
	r := newCleanRun(t, 1, CleanerConfig{})
	r.cfg.SegmentBytes = 1
	l := r.openLog(r.mem)
	defer l.Close()
	for n, key := range []string{"kept", "replaced", "kept", "replaced", "last"} {
		builder := record.NewBuilder(record.CodecNone)
		builder.Append(r.now.UnixMilli(), []byte(key), []byte("value"), nil)
		b := record.Batch(builder.Build(nil))
		if n == 2 {
			binary.BigEndian.PutUint32(b[23:], 1) // last offset delta
			binary.BigEndian.PutUint32(b[57:], 2) // count
			b.SetCRC()
		}
		mustAppend(t, l, b)
	}
	if err := r.cleaner.Clean(CleanCandidate{Log: l, LastStable: l.EndOffset()}, r.now); err != nil {
		t.Fatal(err)
	}
	if stats := r.cleaner.Stats(); stats.RecordsRemoved != 1 || stats.Unreadable != 1 {
		t.Errorf("%+v, want one removed record and one unreadable batch", stats)
	}
}

// The unreadable batch may contain the key of a later tombstone.
func TestCompactionKeepsDeletionsAfterAnUnreadableBatch(t *testing.T) {
	r := newCleanRun(t, 1, CleanerConfig{})
	r.cfg.SegmentBytes = 1
	l := r.openLog(r.mem)
	defer func() { l.Close() }()
	batch := func(key string, value []byte) record.Batch {
		builder := record.NewBuilder(record.CodecNone)
		builder.Append(r.now.UnixMilli(), []byte(key), value, nil)
		return builder.Build(nil)
	}
	unreadable := batch("later", []byte("value"))
	unreadable[22] |= byte(record.CodecZstd) // the records are not compressed
	unreadable.SetCRC()
	for _, b := range [][]byte{batch("earlier", nil), unreadable, batch("later", nil), marker(7, 0, 1, markerCommit)} {
		mustAppend(t, l, b)
	}
	// compact returns the offsets up to the marker that still have a record, long after delete.retention.ms.
	compact := func() (offsets []int64) {
		for range 5 {
			mustAppend(t, l, batch("filler", []byte("value")))
			r.now = r.now.Add(time.Hour)
			if err := r.cleaner.Clean(CleanCandidate{Log: l, LastStable: l.EndOffset()}, r.now); err != nil {
				t.Fatal(err)
			}
		}
		for offset := l.StartOffset(); offset <= 3; offset++ {
			data, err := l.Read(nil, offset, l.EndOffset(), 1, true)
			if err != nil {
				t.Fatal(err)
			}
			if b := record.Batch(data); b.BaseOffset() == offset && b.Count() > 0 {
				offsets = append(offsets, offset)
			}
		}
		return offsets
	}
	if got := compact(); !slices.Equal(got, []int64{1, 2, 3}) || r.cleaner.Stats().Postponed == 0 {
		t.Errorf("offsets %v stay, want the unreadable batch, the tombstone and the marker after it: %+v", got, r.cleaner.Stats())
	}

	// The next version may read the batch. It must then compare its keys with the tombstone.
	l.Close()
	l = r.openLog(r.mem)
	if work, err := l.cleanable(r.now, l.EndOffset()); work.from != 1 || err != nil {
		t.Errorf("after a restart, compaction begins at offset %d, want 1: %v", work.from, err)
	}

	if err := l.AdvanceStart(2); err != nil {
		t.Fatal(err)
	}
	if got := compact(); len(got) > 0 {
		t.Errorf("offsets %v stay after the unreadable batch was deleted", got)
	}
}

func TestSearchByTimeFailsOnlyInAnUnreadableBatch(t *testing.T) {
	r := newCleanRun(t, 1, CleanerConfig{})
	l := r.openLog(r.mem)
	defer l.Close()
	start := r.now.UnixMilli()
	for n := range int64(3) {
		builder := record.NewBuilder(record.CodecNone)
		builder.Append(start+n, []byte("key"), nil, nil)
		b := record.Batch(builder.Build(nil))
		if n == 1 {
			b.Records()[0] = 0x7e // length of the record
			b.SetCRC()
		}
		mustAppend(t, l, b)
	}
	for _, n := range []int64{0, 2} {
		if offset, timestamp, _, err := l.OffsetForTimestamp(start + n); offset != n || timestamp != start+n || err != nil {
			t.Errorf("time of batch %d: offset %d, timestamp %d, %v", n, offset, timestamp, err)
		}
	}
	if offset, _, _, err := l.OffsetForTimestamp(start + 1); !errors.Is(err, ErrUnreadableBatch) {
		t.Errorf("time of the unreadable batch: offset %d, %v", offset, err)
	}
	if offset, _, _, err := l.MaxTimestamp(2); !errors.Is(err, ErrUnreadableBatch) {
		t.Errorf("largest time up to the unreadable batch: offset %d, %v", offset, err)
	}
}
