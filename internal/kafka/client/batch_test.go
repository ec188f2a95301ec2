package client

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
)

var codecs = []record.Codec{record.CodecNone, record.CodecGzip, record.CodecSnappy, record.CodecLZ4, record.CodecZstd}

// isDamage reports whether an error says that a batch is damaged.
func isDamage(err error) bool {
	return slices.ContainsFunc([]error{record.ErrCorrupt, record.ErrCRC, record.ErrCodec, record.ErrMagic, record.ErrTooLarge, errMisplaced},
		func(damage error) bool { return errors.Is(err, damage) })
}

// buildBatch returns a batch at a base offset.
func buildBatch(codec record.Codec, base int64, records []record.Record) record.Batch {
	b := record.NewBuilder(codec)
	b.SetProducer(7, 3, 11)
	for _, r := range records {
		b.Append(r.Timestamp, r.Key, r.Value, r.Headers)
	}
	batch := record.Batch(b.Build(nil))
	batch.SetBaseOffset(base)
	return batch
}

// A reader that continues in the middle of a batch gets only the records from there on.
func TestDecodeFromTheMiddleOfABatch(t *testing.T) {
	records := randomRecords(rand.New(rand.NewPCG(1, 1)), 50)
	for _, codec := range codecs {
		f := &Fetched{raw: buildBatch(codec, 100, records), from: 120, next: 150}
		var got Records
		if err := f.Decode(&got, 1); err != nil || got.Next != 150 || len(got.Records) != 30 {
			t.Fatalf("%s: %d records, next %d, %v", codec, len(got.Records), got.Next, err)
		}
		for i, r := range got.Records {
			want := records[20+i]
			want.Offset = 120 + int64(i)
			if !reflect.DeepEqual(r, want) {
				t.Fatalf("%s: record %d = %+v, want %+v", codec, i, r, want)
			}
		}
		got.Reset()
	}
}

func TestAbortedTransactionsAreLeftOut(t *testing.T) {
	one := func(base, producer int64, transactional, control bool, value string) []byte {
		b := record.NewBuilder(record.CodecNone)
		b.SetProducer(producer, 0, 0)
		if transactional {
			b.SetTransactional()
		}
		if control {
			b.SetControl()
		}
		b.Append(0, nil, []byte(value), nil)
		batch := record.Batch(b.Build(nil))
		batch.SetBaseOffset(base)
		return batch
	}
	var raw []byte
	raw = append(raw, one(0, 1, true, false, "aborted")...)
	raw = append(raw, one(1, 2, true, false, "committed")...)
	raw = append(raw, one(2, -1, false, false, "plain")...)
	raw = append(raw, one(3, 1, true, true, "abort marker")...)
	raw = append(raw, one(4, 1, true, false, "next transaction")...)
	raw = append(raw, one(5, 1, true, true, "commit marker")...)
	f := &Fetched{raw: raw, next: 6, aborted: []kmsg.FetchResponseTopicPartitionAbortedTransaction{{ProducerID: 1, FirstOffset: 0}}}
	var r Records
	if err := f.Decode(&r, 1<<20); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, rec := range r.Records {
		got = append(got, string(rec.Value))
	}
	if want := []string{"committed", "plain", "next transaction"}; !reflect.DeepEqual(got, want) {
		t.Errorf("records = %q, want %q", got, want)
	}
	if r.Next != 6 {
		t.Errorf("next = %d", r.Next)
	}
}

func TestDamagedBatchesAreRefused(t *testing.T) {
	good := buildBatch(record.CodecLZ4, 0, randomRecords(rand.New(rand.NewPCG(2, 2)), 20))
	for i := magicAt + 1; i < len(good); i++ {
		bad := bytes.Clone(good)
		bad[i] ^= 0x40
		whole, next, err := wholeBatches(bad, 0, 1000)
		var unreadable *UnreadableError
		if len(whole) > 0 || next != 0 || !errors.Is(err, record.ErrCRC) || !errors.As(err, &unreadable) || unreadable.First != 0 {
			t.Fatalf("byte %d flipped: %d bytes, next %d, err = %v", i, len(whole), next, err)
		}
	}
}

// The checksum doesn't cover the base offset. A bit flip there used to make readers jump ahead and skip records.
func TestBatchWithAnotherBaseOffsetIsRefused(t *testing.T) {
	records := randomRecords(rand.New(rand.NewPCG(3, 3)), 5)
	for damaged := 1; damaged < 4; damaged++ {
		for bit := range 63 {
			var raw []byte
			for i := range 4 {
				b := record.Batch(buildBatch(record.CodecNone, int64(100+5*i), records))
				if i == damaged {
					b.SetBaseOffset(b.BaseOffset() ^ 1<<bit)
				}
				raw = append(raw, b...)
			}
			_, next, err := wholeBatches(raw, 100, 120)
			first := int64(100 + 5*damaged)
			if u, ok := errors.AsType[*UnreadableError](err); !ok || next > first || u.First != next || u.Last != first+4 {
				t.Fatalf("bit %d of batch %d: next %d, error %v", bit, damaged, next, err)
			}
		}
	}
	compacted := append(bytes.Clone(buildBatch(record.CodecNone, 10, records)), buildBatch(record.CodecNone, 40, records)...)
	if _, next, err := wholeBatches(compacted, 0, 45); next != 45 || err != nil {
		t.Errorf("with gaps: next %d, error %v", next, err)
	}
}

func TestWholeBatchesCutsTheTail(t *testing.T) {
	records := randomRecords(rand.New(rand.NewPCG(3, 3)), 5)
	a := buildBatch(record.CodecNone, 10, records)
	b := buildBatch(record.CodecNone, 15, records)
	both := append(bytes.Clone(a), b...)
	for n := range len(both) + 1 {
		whole, next, err := wholeBatches(both[:n], 10, 1000)
		wantLen := 0
		wantNext := int64(10)
		if n >= len(a) {
			wantLen = len(a)
			wantNext = 15
		}
		if n == len(both) {
			wantLen, wantNext = n, 20
		}
		if err != nil || len(whole) != wantLen || next != wantNext {
			t.Fatalf("%d bytes: %d whole, next %d, %v", n, len(whole), next, err)
		}
	}
}

// The values are from Kafka's own test of murmur2.
func TestMurmur2(t *testing.T) {
	for key, want := range map[string]int32{
		"21": -973932308, "foobar": -790332482, "a-little-bit-long-string": -985981536,
		"a-little-bit-longer-string": -1486304829, "lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8": -58897971,
		"abc": 479470107,
	} {
		if got := int32(murmur2([]byte(key))); got != want {
			t.Errorf("murmur2(%q) = %d, want %d", key, got, want)
		}
	}
	byKgo := kgo.StickyKeyPartitioner(nil).ForTopic("t")
	for i := range 200 {
		key := fmt.Appendf(nil, "key-%d", i)
		if got, want := PartitionOf(key, 12), byKgo.Partition(&kgo.Record{Key: key}, 12); int(got) != want {
			t.Fatalf("partition of %q = %d, kgo says %d", key, got, want)
		}
	}
}

func FuzzDecode(f *testing.F) {
	rng := rand.New(rand.NewPCG(4, 4))
	for _, codec := range codecs {
		f.Add([]byte(buildBatch(codec, 0, randomRecords(rng, 5))), true)
	}
	f.Fuzz(func(t *testing.T, raw []byte, mend bool) {
		if b, _, err := split(raw); mend && err == nil && !isOld(b) {
			b.SetCRC() // lets the fuzzer reach the records
		}
		whole, next, err := wholeBatches(raw, 0, 1000)
		if err != nil && !isDamage(err) {
			t.Fatal(err)
		}
		d := &Fetched{raw: whole, next: next}
		var r Records
		for !d.Done() {
			if err := d.Decode(&r, r.Bytes+1); err != nil {
				if !isDamage(err) {
					t.Fatal(err)
				}
				return
			}
		}
	})
}

func randomRecords(rng *rand.Rand, n int) []record.Record {
	records := make([]record.Record, n)
	for i := range records {
		records[i] = record.Record{Timestamp: 1_700_000_000_000 + rng.Int64N(100_000), Value: fmt.Appendf(nil, "value of the record number %d", i)}
		if rng.IntN(4) > 0 {
			records[i].Key = fmt.Appendf(nil, "key-%d", rng.IntN(100))
		}
		if rng.IntN(5) == 0 {
			records[i].Headers = []record.Header{{Key: "trace", Value: []byte{1, 2, 3}}}
		}
	}
	return records
}

func BenchmarkDecode(b *testing.B) {
	for _, codec := range []record.Codec{record.CodecNone, record.CodecLZ4, record.CodecZstd} {
		b.Run(codec.String(), func(b *testing.B) {
			raw := buildBatch(codec, 0, randomRecords(rand.New(rand.NewPCG(5, 5)), 1000))
			var r Records
			b.ReportAllocs()
			for b.Loop() {
				r.Reset()
				f := Fetched{raw: raw, next: 1000}
				if err := f.Decode(&r, 1); err != nil || len(r.Records) != 1000 {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/1000, "ns/record")
		})
	}
}
