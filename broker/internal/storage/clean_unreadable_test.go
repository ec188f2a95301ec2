package storage

import (
	"encoding/binary"
	"testing"

	"github.com/leatlog/leat/internal/record"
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
	if err := r.cleaner.Clean(l, r.now, l.EndOffset()); err != nil {
		t.Fatal(err)
	}
	if stats := r.cleaner.Stats(); stats.RecordsRemoved != 1 || stats.Unreadable != 1 {
		t.Errorf("%+v, want one removed record and one unreadable batch", stats)
	}
}
