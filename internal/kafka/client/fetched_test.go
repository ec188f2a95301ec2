package client

import (
	"testing"

	"github.com/leatlog/leat/internal/kafka/record"
)

func TestBatchOfTinyRecordsIsDecodedInParts(t *testing.T) {
	const total = 200_000
	raw := buildBatch(record.CodecLZ4, 0, make([]record.Record, total))
	f, next, rewound := &Fetched{raw: raw, next: total}, int64(0), false
	for r := new(Records); !f.Done(); r.Reset() {
		if err := f.Decode(r, 1); err != nil || len(r.Records) > partBytes/record.RecordMemory+1 {
			t.Fatalf("%d records at once: %v", len(r.Records), err)
		}
		if r.Records[0].Offset != next || r.Next != next+int64(len(r.Records)) {
			t.Fatalf("%d records from offset %d to %d, want them from %d", len(r.Records), r.Records[0].Offset, r.Next, next)
		}
		if next = r.Next; !rewound {
			next, rewound = 77, true
			f.Rewind(next)
		}
	}
	if next != total {
		t.Errorf("the records end at %d", next)
	}

	// Damage at the end keeps the reader from the beginning, too.
	damaged := buildBatch(record.CodecNone, 0, make([]record.Record, total))
	damaged[len(damaged)-1] = 0x7f
	var r Records
	if err := (&Fetched{raw: damaged, next: total}).Decode(&r, 1); err == nil || len(r.Records) > 0 {
		t.Errorf("%d records of a damaged batch: %v", len(r.Records), err)
	}
}
