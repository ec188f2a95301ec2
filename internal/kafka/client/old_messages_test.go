package client

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// oldMessage returns a message of format 1.
func oldMessage(offset int64, attributes int8, key, value []byte) []byte {
	m := kmsg.MessageV1{Offset: offset, Magic: 1, Attributes: attributes, Timestamp: 1000 + offset, Key: key, Value: value}
	m.MessageSize = int32(len(m.AppendTo(nil)) - 12)
	m.CRC = int32(crc32.ChecksumIEEE(m.AppendTo(nil)[16:]))
	return m.AppendTo(nil)
}

// Topics of old brokers start with messages, which can be followed by batches.
func TestOldMessagesAreRead(t *testing.T) {
	raw := oldMessage(10, 0, []byte("k"), []byte("v10"))
	var inner, packed bytes.Buffer
	for i := range 3 {
		inner.Write(oldMessage(int64(i), 0, nil, fmt.Appendf(nil, "v%d", 11+i)))
	}
	w := gzip.NewWriter(&packed)
	if _, err := w.Write(inner.Bytes()); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	raw = append(raw, oldMessage(13, int8(record.CodecGzip), nil, packed.Bytes())...)
	raw = append(raw, buildBatch(record.CodecNone, 14, []record.Record{{Timestamp: 1014, Value: []byte("v14")}})...)

	whole, next, err := wholeBatches(raw, 10, 1000)
	if err != nil || len(whole) != len(raw) || next != 15 {
		t.Fatalf("%d of %d bytes, next %d, %v", len(whole), len(raw), next, err)
	}
	f := &Fetched{raw: whole, from: 10, next: next}
	var r Records
	if err := f.Decode(&r, 1<<20); err != nil {
		t.Fatal(err)
	}
	if len(r.Records) != 5 || string(r.Records[0].Key) != "k" {
		t.Fatalf("%d records: %v", len(r.Records), r.Records)
	}
	for i, got := range r.Records {
		if want := fmt.Sprintf("v%d", 10+i); string(got.Value) != want || got.Offset != int64(10+i) {
			t.Errorf("record %d is %d %q, want %q", i, got.Offset, got.Value, want)
		}
	}

	raw[len(oldMessage(10, 0, []byte("k"), []byte("v10")))-1] ^= 1
	if whole, _, err := wholeBatches(raw, 10, 1000); len(whole) != 0 || !isDamage(err) {
		t.Errorf("%d bytes of a damaged message, %v", len(whole), err)
	}
}

func TestOldMessagesAreReadWithEachCodec(t *testing.T) {
	message := func(offset int64, codec record.Codec, value []byte) []byte {
		m := kmsg.MessageV0{Offset: offset, Attributes: int8(codec), Value: value}
		m.MessageSize = int32(len(m.AppendTo(nil)) - 12)
		m.CRC = int32(crc32.ChecksumIEEE(m.AppendTo(nil)[16:]))
		return m.AppendTo(nil)
	}
	value := bytes.Repeat([]byte("old"), 100_000)
	for _, codec := range []record.Codec{record.CodecGzip, record.CodecSnappy, record.CodecLZ4} {
		packed, err := record.Compress(nil, codec, append(message(0, 0, value), message(1, 0, value)...))
		if err != nil {
			t.Fatal(err)
		}
		if codec == record.CodecLZ4 {
			packed[6] = 0x1a // the checksum of the header as Kafka 0.9 computes it
		}
		var r Records
		if err := r.addOld(message(1, codec, packed), 0); err != nil || len(r.Records) != 2 || !bytes.Equal(r.Records[1].Value, value) {
			t.Errorf("%v: %d records, %v", codec, len(r.Records), err)
		}
	}
}

// Decode skips damaged batches, reports their offsets and continues after them.
func TestDecodeGoesOnBehindWhatIsUnreadable(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	two := func(value string) []record.Record {
		return []record.Record{{Value: []byte(value)}, {Value: []byte(value)}}
	}
	unknown := buildBatch(record.CodecNone, 2, two("b"))
	unknown[22] |= 6 // an unknown codec
	bomb := buildBatch(record.CodecZstd, 4, []record.Record{{Value: make([]byte, maxDecompressBytes)}, {}})
	raw := append(buildBatch(record.CodecNone, 0, two("a")), unknown...)
	raw = append(append(raw, bomb...), buildBatch(record.CodecNone, 6, two("d"))...)
	f := &Fetched{raw: raw, next: 8, Partition: Partition{Topic: "t", Partition: 3}}
	var r Records
	for _, want := range []struct {
		first, last int64
		text        string
	}{{2, 3, "codec: 6"}, {4, 5, "exceed the limit"}} {
		err := f.Decode(&r, 1<<20)
		var unreadable *UnreadableError
		if !errors.As(err, &unreadable) || unreadable.First != want.first || unreadable.Last != want.last || !strings.Contains(err.Error(), want.text) {
			t.Fatalf("err = %v, want %v", err, want)
		}
	}
	if err := f.Decode(&r, 1<<20); err != nil || len(r.Records) != 4 || !f.Done() || r.Next != 8 {
		t.Errorf("%d records, next %d, %v", len(r.Records), r.Next, err)
	}
}

// Damaged old messages cause only errors.
func TestDamagedOldMessagesAreErrors(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range slow.Size(2_000, 20_000) {
		inner := oldMessage(0, 0, []byte("key"), []byte("value"))
		for range random.IntN(4) {
			inner[random.IntN(len(inner))] ^= byte(1 << random.IntN(8))
		}
		packed, err := record.Compress(nil, record.CodecGzip, inner)
		if err != nil {
			t.Fatal(err)
		}
		message := oldMessage(7, int8(random.IntN(8)), nil, packed)
		message[len(message)-1-random.IntN(len(packed)+8)] ^= byte(random.IntN(2))
		binary.BigEndian.PutUint32(message[12:], crc32.ChecksumIEEE(message[16:]))
		f := &Fetched{raw: message, next: 8}
		var r Records
		if err := f.Decode(&r, 1); err != nil && !isDamage(err) {
			t.Fatal(err)
		}
	}
}
