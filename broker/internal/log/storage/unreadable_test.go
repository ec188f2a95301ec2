package storage

import (
	"encoding/binary"
	"testing"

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

func TestSearchByTimePassesUnreadableBatches(t *testing.T) {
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
			if _, _, err := firstAt(b, 0, start); err == nil {
				t.Error("a wrong checksum is not reported")
			}
			b.SetCRC()
		}
		mustAppend(t, l, b)
	}
	for n := range int64(3) {
		if offset, timestamp, _, err := l.OffsetForTimestamp(start + n); offset != n || timestamp != start+n || err != nil {
			t.Errorf("time of batch %d: offset %d, timestamp %d, %v", n, offset, timestamp, err)
		}
	}
}
