package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// pooledBytes is the size of the largest buffer that returns to the pool, so that one huge batch does
// not occupy memory forever.
const pooledBytes = 1 << 20

var buffers = sync.Pool{New: func() any { return new([]byte) }}

func putBuffer(buffer *[]byte) {
	if cap(*buffer) <= pooledBytes {
		buffers.Put(buffer)
	}
}

// Writers and readers are pooled because each has tables of 10 KB to 1 MB. They are reset before use.
var (
	gzipReaders = sync.Pool{New: func() any { return new(gzip.Reader) }}
	gzipWriters = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}
	lz4Readers  = sync.Pool{New: func() any { return lz4.NewReader(nil) }}
	lz4Writers  = sync.Pool{New: func() any {
		w := lz4.NewWriter(nil)
		// This is the framing of Kafka's clients: independent 64 KiB blocks without checksums.
		if err := w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false)); err != nil {
			panic("record: lz4 options: " + err.Error())
		}
		return w
	}}
	zstdDecoders = sync.Pool{New: newZstdDecoder}
	zstdEncoders = sync.Pool{New: func() any {
		// Larger windows need more memory and hardly improve the compression of batches. Without
		// WithZeroFrames, the output for an empty input is empty, and other decoders reject that.
		e, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(64<<10), zstd.WithZeroFrames(true))
		if err != nil {
			panic("record: zstd options: " + err.Error())
		}
		return e
	}}
)

// Decompress appends the decompressed bytes of src to dst. It returns [ErrTooLarge] for more than limit
// bytes, without allocating much more than that, [ErrCorrupt] if src is damaged, and [ErrCodec] for an
// unknown codec.
func Decompress(dst []byte, codec Codec, src []byte, limit int) ([]byte, error) {
	var err error
	switch codec {
	case CodecNone:
		if len(src) > limit {
			return dst, fmt.Errorf("%w of %d bytes", ErrTooLarge, limit)
		}
		return append(dst, src...), nil
	case CodecGzip:
		r := gzipReaders.Get().(*gzip.Reader)
		defer gzipReaders.Put(r)
		if err = r.Reset(bytes.NewReader(src)); err == nil {
			dst, err = readLimited(dst, r, limit)
		}
	case CodecSnappy:
		dst, err = decompressSnappy(dst, src, limit, s2.Decode)
	case CodecLZ4:
		r := lz4Readers.Get().(*lz4.Reader)
		defer lz4Readers.Put(r)
		r.Reset(bytes.NewReader(src))
		dst, err = readLimited(dst, r, limit)
	case CodecZstd:
		dst, err = decompressZstd(dst, src, limit)
	default:
		return dst, fmt.Errorf("%w: %d", ErrCodec, codec)
	}
	if err != nil && !errors.Is(err, ErrTooLarge) {
		err = fmt.Errorf("%w: %s: %w", ErrCorrupt, codec, err)
	}
	return dst, err
}

// sizeWithin returns the decompressed size of src if the codec does not store it. It decompresses
// src, but does not keep the output. For other codecs it returns 0. The errors are those of
// [Decompress].
func sizeWithin(codec Codec, src []byte, limit int) (int, error) {
	var r io.Reader
	switch codec {
	case CodecGzip:
		z := gzipReaders.Get().(*gzip.Reader)
		defer gzipReaders.Put(z)
		if err := z.Reset(bytes.NewReader(src)); err != nil {
			return 0, fmt.Errorf("%w: %s: %w", ErrCorrupt, codec, err)
		}
		r = z
	case CodecLZ4:
		z := lz4Readers.Get().(*lz4.Reader)
		defer lz4Readers.Put(z)
		z.Reset(bytes.NewReader(src))
		r = z
	default:
		return 0, nil // snappy and zstd store the size at the beginning
	}
	n, err := io.Copy(onlyWriter{io.Discard}, io.LimitReader(r, int64(limit)+1))
	switch {
	case err != nil:
		return 0, fmt.Errorf("%w: %s: %w", ErrCorrupt, codec, err)
	case n > int64(limit):
		return 0, fmt.Errorf("%w of %d bytes", ErrTooLarge, limit)
	}
	return int(n), nil
}

// onlyWriter hides all methods except Write, so that io.Copy uses a small buffer.
type onlyWriter struct{ io.Writer }

// readLimited appends up to limit bytes from r to dst.
func readLimited(dst []byte, r io.Reader, limit int) ([]byte, error) {
	start := len(dst)
	for {
		if len(dst) == cap(dst) {
			dst = append(dst, 0)[:len(dst)]
		}
		// Reading one byte beyond the limit shows whether there is more.
		room := min(cap(dst)-len(dst), limit-(len(dst)-start)+1)
		n, err := r.Read(dst[len(dst) : len(dst)+room])
		dst = dst[:len(dst)+n]
		if len(dst)-start > limit {
			return dst, fmt.Errorf("%w of %d bytes", ErrTooLarge, limit)
		}
		if err == io.EOF {
			return dst, nil
		}
		if err != nil {
			return dst, err
		}
	}
}

// xerialMagic starts the framing of Java's snappy library: the magic, two int32 versions, then blocks
// that follow their int32 length.
var xerialMagic = []byte{0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0}

const xerialHeader = 16

// snappyDecoder decodes one block.
type snappyDecoder func(dst, src []byte) ([]byte, error)

func decompressSnappy(dst, src []byte, limit int, decode snappyDecoder) ([]byte, error) {
	if !bytes.HasPrefix(src, xerialMagic) {
		return decompressSnappyBlock(dst, src, limit, decode)
	}
	if len(src) < xerialHeader {
		return dst, io.ErrUnexpectedEOF
	}
	size, err := xerialSize(src, limit)
	if err != nil {
		return dst, err
	}
	dst = grow(dst, size) // once, not for every block
	for src = src[xerialHeader:]; len(src) > 0; {
		block := src[4 : 4+binary.BigEndian.Uint32(src)]
		src = src[4+len(block):]
		if dst, err = decompressSnappyBlock(dst, block, limit, decode); err != nil {
			return dst, err
		}
	}
	return dst, nil
}

// xerialSize returns the sum of the decompressed sizes that the blocks declare.
func xerialSize(src []byte, limit int) (total int, err error) {
	for src = src[xerialHeader:]; len(src) > 0; {
		if len(src) < 4 {
			return 0, io.ErrUnexpectedEOF
		}
		length := binary.BigEndian.Uint32(src)
		src = src[4:]
		if uint64(length) > uint64(len(src)) {
			return 0, io.ErrUnexpectedEOF
		}
		size, err := s2.DecodedLen(src[:length])
		if err != nil {
			return 0, err
		}
		if total += size; size > limit || total > limit {
			return 0, fmt.Errorf("%w of %d bytes", ErrTooLarge, limit)
		}
		src = src[length:]
	}
	return total, nil
}

func decompressSnappyBlock(dst, src []byte, limit int, decode snappyDecoder) ([]byte, error) {
	size, err := s2.DecodedLen(src)
	if err != nil {
		return dst, err
	}
	if size > limit {
		return dst, fmt.Errorf("%w of %d bytes", ErrTooLarge, limit)
	}
	dst = grow(dst, size)
	block, err := decode(dst[len(dst):len(dst)+size], src)
	if err != nil {
		return dst, err
	}
	return dst[:len(dst)+len(block)], nil
}

// decompressZstd decodes into a destination that the decoder must not grow. Its size is the one that
// the frame declares, or a guess that is doubled until it reaches the limit.
func decompressZstd(dst, src []byte, limit int) ([]byte, error) {
	d := zstdDecoders.Get().(*zstd.Decoder)
	defer zstdDecoders.Put(d)
	guess := 4*len(src) + 1024
	var header zstd.Header
	if header.Decode(src) == nil && header.HasFCS {
		if header.FrameContentSize > uint64(limit) {
			return dst, fmt.Errorf("%w of %d bytes", ErrTooLarge, limit)
		}
		guess = int(header.FrameContentSize)
	}
	for {
		guess = min(guess, limit)
		grown := grow(dst, guess)
		out, err := d.DecodeAll(src, grown[:len(grown):len(grown)+guess])
		if !errors.Is(err, zstd.ErrDecoderSizeExceeded) {
			if err != nil {
				return dst, err
			}
			return out, nil
		}
		if guess >= limit {
			return dst, fmt.Errorf("%w of %d bytes", ErrTooLarge, limit)
		}
		guess = guess*2 + 1024
	}
}

// grow returns dst with capacity for n more bytes.
func grow(dst []byte, n int) []byte {
	if cap(dst)-len(dst) >= n {
		return dst
	}
	grown := make([]byte, len(dst), len(dst)+n)
	copy(grown, dst)
	return grown
}

// sliceWriter appends to a slice.
type sliceWriter struct{ bytes []byte }

func (w *sliceWriter) Write(p []byte) (int, error) {
	w.bytes = append(w.bytes, p...)
	return len(p), nil
}

// Compress appends the compressed bytes of src to dst.
func Compress(dst []byte, codec Codec, src []byte) ([]byte, error) {
	switch codec {
	case CodecNone:
		return append(dst, src...), nil
	case CodecGzip:
		w := gzipWriters.Get().(*gzip.Writer)
		defer gzipWriters.Put(w)
		out := &sliceWriter{bytes: dst}
		w.Reset(out)
		return writeAll(out, w, src)
	case CodecSnappy:
		size := s2.MaxEncodedLen(len(src))
		if size < 0 {
			return dst, fmt.Errorf("record: %d bytes exceed the size of a snappy block", len(src))
		}
		dst = grow(dst, size)
		return dst[:len(dst)+len(s2.EncodeSnappy(dst[len(dst):cap(dst)], src))], nil
	case CodecLZ4:
		w := lz4Writers.Get().(*lz4.Writer)
		defer lz4Writers.Put(w)
		out := &sliceWriter{bytes: dst}
		w.Reset(out)
		return writeAll(out, w, src)
	case CodecZstd:
		e := zstdEncoders.Get().(*zstd.Encoder)
		defer zstdEncoders.Put(e)
		return e.EncodeAll(src, dst), nil
	}
	return dst, fmt.Errorf("%w: %d", ErrCodec, codec)
}

func writeAll(out *sliceWriter, w io.WriteCloser, src []byte) ([]byte, error) {
	if _, err := w.Write(src); err != nil {
		return out.bytes, err
	}
	if err := w.Close(); err != nil {
		return out.bytes, err
	}
	return out.bytes, nil
}

// newZstdDecoder returns a decoder for a pool. With concurrency 1, it starts no goroutine unless it is used as a stream.
// The capacity of the destination limits the output.
func newZstdDecoder() any {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecodeAllCapLimit(true))
	if err != nil {
		panic("record: zstd options: " + err.Error())
	}
	return d
}
