package record

import (
	"bytes"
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

// Writers are pooled because each has tables of 10 KB to 1 MB. They are reset before use.
var (
	gzipWriters = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}
	lz4Writers  = sync.Pool{New: func() any {
		w := lz4.NewWriter(nil)
		// This is the framing of Kafka's clients: independent 64 KiB blocks without checksums.
		if err := w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false)); err != nil {
			panic("record: lz4 options: " + err.Error())
		}
		return w
	}}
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

// Compress appends the compressed bytes of src to dst.
func Compress(dst []byte, codec Codec, src []byte) ([]byte, error) {
	switch codec {
	case CodecNone:
		return append(dst, src...), nil
	case CodecGzip:
		w := gzipWriters.Get().(*gzip.Writer)
		defer gzipWriters.Put(w)
		out := bytes.NewBuffer(dst)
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
		out := bytes.NewBuffer(dst)
		w.Reset(out)
		return writeAll(out, w, src)
	case CodecZstd:
		e := zstdEncoders.Get().(*zstd.Encoder)
		defer zstdEncoders.Put(e)
		return e.EncodeAll(src, dst), nil
	}
	return dst, fmt.Errorf("%w: %d", ErrCodec, codec)
}

func writeAll(out *bytes.Buffer, w io.WriteCloser, src []byte) ([]byte, error) {
	_, err := w.Write(src)
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}
