package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/leatlog/leat/internal/testenv/slow"
)

// streamed writes plain to a compressor in pieces, and flushes it after each.
func streamed[W interface {
	io.WriteCloser
	Flush() error
}](t testing.TB, plain []byte, piece int, open func(io.Writer) (W, error)) []byte {
	var packed bytes.Buffer
	w, err := open(&packed)
	for part := range slices.Chunk(plain, piece) {
		if err == nil {
			_, err = w.Write(part)
			err = errors.Join(err, w.Flush())
		}
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return packed.Bytes()
}

// zstdStream returns a frame that states no size and announces a window.
func zstdStream(t testing.TB, plain []byte, piece int, window uint64) []byte {
	packed := streamed(t, plain, piece, func(w io.Writer) (*zstd.Encoder, error) {
		return zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(int(min(window, 2<<20))))
	})
	packed[5] = byte(windowFor(window))
	return packed
}

func compressed(t testing.TB, codec Codec, plain []byte) []byte {
	packed, err := Compress(nil, codec, plain)
	if err != nil {
		t.Fatal(err)
	}
	return packed
}

type packedForm struct {
	name   string
	codec  Codec
	packed []byte
}

// formsOf returns plain in the forms that the codecs allow.
func formsOf(t testing.TB, plain []byte) []packedForm {
	halves := func(codec Codec, between ...byte) []byte {
		return slices.Concat(compressed(t, codec, plain[:len(plain)/2]), between, compressed(t, codec, plain[len(plain)/2:]))
	}
	skippable := []byte{0x53, 0x2a, 0x4d, 0x18, 2, 0, 0, 0, 'h', 'i'}
	xerial := slices.Concat(xerialMagic, []byte{0, 0, 0, 1, 0, 0, 0, 1})
	for part := range slices.Chunk(plain, 32<<10) {
		block := compressed(t, CodecSnappy, part)
		xerial = append(binary.BigEndian.AppendUint32(xerial, uint32(len(block))), block...)
	}
	return []packedForm{
		{"zstd with a size", CodecZstd, compressed(t, CodecZstd, plain)},
		{"zstd as a stream", CodecZstd, zstdStream(t, plain, 1<<30, 2<<20)},
		{"zstd with small blocks", CodecZstd, zstdStream(t, plain, 3000, 1<<20)},
		{"zstd with the window of level 22", CodecZstd, zstdStream(t, plain, 1<<30, 128<<20)},
		{"zstd with a window of 2 GiB", CodecZstd, zstdStream(t, plain, 1<<30, 2<<30)},
		{"zstd with several frames", CodecZstd, slices.Concat(skippable, halves(CodecZstd, skippable...), skippable)},
		{"gzip with two members", CodecGzip, halves(CodecGzip)},
		{"raw snappy", CodecSnappy, compressed(t, CodecSnappy, plain)},
		{"xerial snappy", CodecSnappy, xerial},
		{"lz4 with two frames", CodecLZ4, halves(CodecLZ4, skippable...)},
		{"lz4 with a size and checksums", CodecLZ4, streamed(t, plain, 1<<30, func(out io.Writer) (*lz4.Writer, error) {
			w := lz4.NewWriter(out)
			return w, w.Apply(lz4.BlockChecksumOption(true), lz4.SizeOption(uint64(len(plain))))
		})},
	}
}

func TestDecompressReadsEveryForm(t *testing.T) {
	slow.Extra(t)
	noise := make([]byte, 1<<20+1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for name, plain := range map[string][]byte{
		"a few bytes":            []byte("a leat carries water"),
		"JSON":                   events(CodecNone, 1000),
		"a phrase, 5 MB":         bytes.Repeat([]byte("a leat carries water"), 250_000),
		"a match that is far":    slices.Concat(noise, noise[:100_000]),
		"exactly the first room": make([]byte, firstRoom.bytes()),
	} {
		for _, f := range formsOf(t, plain) {
			for _, capacity := range []int{1, len(plain) / 2, len(plain) + 1} {
				for _, limit := range []int{len(plain), MaxRecordsBytes} {
					got, err := Decompress(make([]byte, 1, capacity), f.codec, f.packed, limit)
					if err != nil || !bytes.Equal(got[1:], plain) || cap(got) > 4*len(plain)+1024 {
						t.Errorf("%s, %s, limit %d: %d of %d bytes in a buffer of %d: %v", name, f.name, limit, len(got)-1, len(plain), cap(got), err)
					}
				}
			}
			if _, err := Decompress(nil, f.codec, f.packed, len(plain)-1); !errors.Is(err, ErrTooLarge) {
				t.Errorf("%s, %s, beyond the limit: %v", name, f.name, err)
			}
			if _, err := Decompress(nil, f.codec, f.packed[:len(f.packed)-1], MaxRecordsBytes); !errors.Is(err, ErrCorrupt) {
				t.Errorf("%s, %s, without the last byte: %v", name, f.name, err)
			}
		}
	}
}

func TestDecompressDoesNotBelieveStatedSizes(t *testing.T) {
	const stated = 200 << 20
	zstdHeader := binary.LittleEndian.AppendUint32([]byte{0x28, 0xb5, 0x2f, 0xfd, 0xa0}, stated)
	emptyBlock, lastBlock := []byte{2<<3 | 2<<1, 0, 0, 0, 0}, []byte{1, 0, 0}
	snappyBlock := append(binary.AppendUvarint(nil, stated), 0, 'x')
	for _, f := range []packedForm{
		{"zstd without blocks", CodecZstd, slices.Concat(zstdHeader, lastBlock)},
		{"zstd with empty blocks", CodecZstd, slices.Concat(zstdHeader, bytes.Repeat(emptyBlock, 2000), lastBlock)},
		{"raw snappy", CodecSnappy, snappyBlock},
		{"xerial snappy", CodecSnappy, slices.Concat(xerialMagic, make([]byte, 11), []byte{byte(len(snappyBlock))}, snappyBlock)},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Decompress(nil, f.codec, f.packed, MaxRecordsBytes)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, ErrCorrupt) || allocated > 4<<20 {
			t.Errorf("%s: allocated %d bytes: %v", f.name, allocated, err)
		}
	}
}
