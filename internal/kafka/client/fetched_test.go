package client

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/slow"
)

func TestBatchOfTinyRecordsIsDecodedInParts(t *testing.T) {
	const total = 200_000
	raw := buildBatch(record.CodecLZ4, 0, make([]record.Record, total))
	f := &Fetched{raw: raw, next: total}
	next := int64(0)
	for r := new(Records); !f.Done(); r.Reset() {
		if err := f.Decode(r, 1); err != nil || len(r.Records) > partBytes/record.RecordMemory+1 {
			t.Fatalf("%d records at once: %v", len(r.Records), err)
		}
		if r.Records[0].Offset != next || r.Next != next+int64(len(r.Records)) {
			t.Fatalf("%d records from offset %d to %d, want them from %d", len(r.Records), r.Records[0].Offset, r.Next, next)
		}
		next = r.Next
	}
	if next != total {
		t.Errorf("the records end at %d", next)
	}

	// If the end of a batch is damaged, the reader must not get its first records either.
	damaged := buildBatch(record.CodecNone, 0, make([]record.Record, total))
	damaged[len(damaged)-1] = 0x7f
	var r Records
	if err := (&Fetched{raw: damaged, next: total}).Decode(&r, 1); err == nil || len(r.Records) > 0 {
		t.Errorf("%d records of a damaged batch: %v", len(r.Records), err)
	}
}

func TestLargeBatchIsDecodedWithinTheRoom(t *testing.T) {
	slow.Extra(t)
	const room, from = 64 << 10, 7
	noise := make([]byte, 20_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for name, test := range map[string]struct {
		codec         record.Codec
		like          record.Record
		total, passes int
	}{
		"tiny records":      {record.CodecGzip, record.Record{Value: make([]byte, 30)}, 20_000, 1},
		"large records":     {record.CodecLZ4, record.Record{Value: make([]byte, 20_000)}, 200, 1},
		"headers":           {record.CodecSnappy, record.Record{Headers: make([]record.Header, 300)}, 2000, 1},
		"a repeating value": {record.CodecZstd, record.Record{Value: noise}, 200, maxPasses},
	} {
		t.Run(name, func(t *testing.T) {
			records := make([]record.Record, test.total)
			for i := range records {
				records[i] = test.like
				records[i].Timestamp = int64(i)
			}
			f := &Fetched{raw: buildBatch(test.codec, 0, records), from: from, next: int64(test.total)}
			next := int64(from)
			passes := 0
			for r := new(Records); !f.Done(); r.Reset() {
				if f.partial == nil && len(f.pieces) == 0 {
					passes++
				}
				if err := f.DecodeWithin(r, 1, room); err != nil || r.Bytes > 3*room || f.Memory() > 1<<20 {
					t.Fatalf("%d bytes of records, and %d of the rest: %v", r.Bytes, f.Memory(), err)
				}
				for _, got := range r.Records {
					if got.Offset != next || got.Timestamp != next || !bytes.Equal(got.Value, test.like.Value) || len(got.Headers) != len(test.like.Headers) {
						t.Fatalf("the record with offset %d is not the one at %d", got.Offset, next)
					}
					next++
				}
				if r.Next != next {
					t.Fatalf("the next offset is %d, want %d", r.Next, next)
				}
			}
			if next != int64(test.total) || passes > test.passes || f.Memory() > 0 {
				t.Errorf("the records end at %d after %d passes, and %d bytes are left", next, passes, f.Memory())
			}

			// The last record is missing, so the reader must not get the first piece either.
			damaged := buildBatch(test.codec, 0, records)
			damaged[record.HeaderSize-1]++
			var r Records
			f = &Fetched{raw: damaged, next: int64(test.total)}
			if err := f.DecodeWithin(&r, 1, room); !isDamage(err) || len(r.Records) > 0 || !f.Done() {
				t.Errorf("%d records of a damaged batch: %v", len(r.Records), err)
			}
		})
	}
}
