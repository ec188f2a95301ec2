package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"

	"github.com/leatlog/leat/internal/testenv/slow"
)

// Whatever CheckRecords accepts, an iterator must read with the same result.
func TestCheckRecordsAgreesWithIterator(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	field := func() []byte { return [][]byte{nil, {}, {1}, {0x80, 0xff}, make([]byte, 70)}[r.IntN(5)] }
	for round := range 20_000 {
		builder := NewBuilder(CodecNone)
		for range 1 + r.IntN(3) {
			builder.Append(r.Int64N(1<<r.IntN(50)), field(), field(), []Header{{"", field()}, {"h", field()}}[:r.IntN(3)])
		}
		b := Batch(builder.Build(nil))
		changes := round % 3
		for range changes {
			b.Records()[r.IntN(len(b.Records()))] = []byte{0, 1, 2, 3, 4, 0x7e, 0x80, 0xff}[r.IntN(8)]
		}
		if _, err := b.CheckRecords(b.Records()[:r.IntN(len(b.Records()))]); err == nil && changes == 0 {
			t.Fatalf("a part of %x is accepted", b)
		}
		got, err := b.CheckRecords(b.Records())
		if err != nil && changes > 0 {
			continue
		}
		want := Contents{MinTimestamp: 1 << 62, MaxTimestamp: NoTimestamp}
		err = errors.Join(err, b.Iterate(func(r *Record) error {
			want.Keyless = want.Keyless || r.Key == nil
			if r.Timestamp != NoTimestamp {
				want.MinTimestamp = min(want.MinTimestamp, r.Timestamp)
				want.MaxTimestamp = max(want.MaxTimestamp, r.Timestamp)
			}
			return nil
		}))
		for rest := b.Records(); err == nil && len(rest) > 0; {
			length, n := binary.Varint(rest)
			want.LargestRecord = max(want.LargestRecord, int(length))
			rest = rest[n+int(length):]
		}
		want.MinTimestamp = min(want.MinTimestamp, want.MaxTimestamp)
		if err != nil || got != want {
			t.Fatalf("%x: %+v, want %+v: %v", b, got, want, err)
		}
	}
}

// events returns a batch of records with 100 bytes that compress to about a half.
func events(codec Codec, count int) Batch {
	r := rand.New(rand.NewPCG(1, 2))
	builder := NewBuilder(codec)
	for n := range count {
		builder.Append(int64(n/100), fmt.Appendf(nil, "user-%05d", r.IntN(1e5)),
			fmt.Appendf(nil, `{"session":"%016x","page":"/products/%06d","action":"click","price":%06d}`, r.Uint64(), r.IntN(1e6), r.IntN(1e6)), nil)
	}
	return builder.Build(nil)
}

func checkContents(b Batch, buffer []byte) (err error) {
	records := b.Records()
	if b.Codec() != CodecNone {
		records, err = b.Unpack(buffer, cap(buffer)-UnpackSlack)
	}
	if err == nil {
		_, err = b.CheckRecords(records)
	}
	return err
}

func TestUnpack(t *testing.T) {
	slow.Extra(t)
	buffer := make([]byte, 2<<20)
	for _, codec := range codecs {
		b := events(codec, 9000) // the last offset deltas have three bytes
		var err error
		n := testing.AllocsPerRun(1, func() { err = checkContents(b, buffer) })
		tooManyAllocations := n > 200 || (n > 0 && codec == CodecNone)
		if err != nil || tooManyAllocations {
			t.Errorf("%v: %v allocations: %v", codec, n, err)
		}
		if _, err := b.Unpack(buffer, 1000); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%v beyond the limit: %v", codec, err)
		}
		if err := checkContents(b[:len(b)-1], buffer); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%v without its last byte: %v", codec, err)
		}
	}
	lz4, snappy := events(CodecLZ4, 100), events(CodecSnappy, 100)
	for name, b := range map[string]Batch{
		"two frames of LZ4": slices.Concat(lz4, lz4.Records()),
		//lint:ignore SA1019 the test needs S2, and not its successor
		"S2 as snappy": slices.Concat(snappy[:HeaderSize], s2.Encode(nil, bytes.Repeat([]byte("abcd"), 10_000))),
	} {
		if _, err := b.Unpack(buffer, 1<<20); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// High levels of zstd announce windows that are much larger than a batch.
func TestUnpackZstdWithALargeWindow(t *testing.T) {
	const small, large = 2 << 20, 16 << 20
	const zstdWindowAt = 5 // in the header of a frame
	buffer := make([]byte, large+UnpackSlack)
	noise := make([]byte, small+1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for name, c := range map[string]struct {
		window       int
		records      []byte
		small, large error
	}{
		"a small batch":               {8 << 20, noise[:300_000], nil, nil},
		"the largest window":          {maxZstdWindow, noise[:300_000], nil, nil},
		"a window that Java refuses":  {2 * maxZstdWindow, noise[:300_000], ErrCorrupt, ErrCorrupt},
		"a match beyond the limit":    {8 << 20, slices.Concat(noise, noise[:100_000]), ErrTooLarge, nil},
		"a bomb with a small window":  {1 << 20, make([]byte, large+1<<20), ErrTooLarge, ErrTooLarge},
		"a bomb with a larger window": {8 << 20, make([]byte, large+1<<20), ErrTooLarge, ErrTooLarge},
	} {
		packed := bytes.NewBuffer(make([]byte, HeaderSize))
		copy(packed.Bytes(), events(CodecZstd, 100))
		w, err := zstd.NewWriter(packed, zstd.WithWindowSize(min(c.window, 8<<20)))
		if err == nil {
			_, err = w.Write(c.records)
		}
		if err := errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		b := Batch(packed.Bytes())
		b.Records()[zstdWindowAt] = byte(bits.TrailingZeros(uint(c.window>>10))) << 3
		original := bytes.Clone(b)
		for limit, want := range map[int]error{small: c.small, large: c.large} {
			got, err := b.Unpack(buffer[:0:limit+UnpackSlack], limit)
			if !errors.Is(err, want) || (err == nil && !bytes.Equal(got, c.records)) {
				t.Errorf("%s, limit %d: got %d bytes and %v, want %v", name, limit, len(got), err, want)
			}
			if len(got) > 0 && &got[0] != &buffer[0] {
				t.Errorf("%s, limit %d: the buffer was copied", name, limit)
			}
		}
		if _, err := b[:len(b)-10].Unpack(buffer[:0:small+UnpackSlack], small); c.small == nil && !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s without its end: %v", name, err)
		}
		if !bytes.Equal(b, original) {
			t.Errorf("%s: the batch has changed", name)
		}
	}
}

// BenchmarkCheckContents measures what validation adds to a Produce request. MB/s are uncompressed.
func BenchmarkCheckContents(b *testing.B) {
	const count = 1000
	buffer := make([]byte, 2<<20)
	for _, codec := range codecs {
		b.Run(codec.String(), func(b *testing.B) {
			batch := events(codec, count)
			b.SetBytes(int64(len(events(CodecNone, count))))
			b.ReportAllocs()
			for b.Loop() {
				if err := checkContents(batch, buffer); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/count, "ns/record")
		})
	}
}
