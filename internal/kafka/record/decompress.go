package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/golang/snappy"
	"github.com/klauspost/compress/gzip"
	"github.com/pierrec/lz4/v4"
)

// Readers are pooled because each has tables of 10 KB to 1 MB. They are reset before use.
var (
	gzipReaders = sync.Pool{New: func() any { return new(gzip.Reader) }}
	lz4Readers  = sync.Pool{New: func() any { return lz4.NewReader(nil) }}
)

// Decompress appends the decompressed bytes of src to dst. It is Leat's only batch decompressor, so every reader can
// read whatever the broker has accepted.
//
// It returns [ErrTooLarge] if the output exceeds limit bytes, [ErrCorrupt] if src is damaged, and [ErrCodec] for an
// unknown codec. Input that is too large may also turn out to be corrupt. The buffer grows with the actual output,
// regardless of any size claimed by src.
func Decompress(dst []byte, codec Codec, src []byte, limit int) ([]byte, error) {
	var err error
	switch codec {
	case CodecNone:
		if len(src) <= limit {
			return append(dst, src...), nil
		}
		err = ErrTooLarge
	case CodecGzip:
		r := gzipReaders.Get().(*gzip.Reader)
		defer gzipReaders.Put(r)
		if err = r.Reset(bytes.NewReader(src)); err == nil {
			dst, err = readLimited(dst, r, limit)
		}
	case CodecSnappy:
		dst, err = decompressSnappy(dst, src, limit)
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
	switch {
	case errors.Is(err, ErrTooLarge):
		err = fmt.Errorf("%w of %d bytes", ErrTooLarge, limit)
	case err != nil:
		err = fmt.Errorf("%w: %s: %w", ErrCorrupt, codec, err)
	}
	return dst, err
}

// readLimited appends up to limit bytes from r to dst.
func readLimited(dst []byte, r io.Reader, limit int) ([]byte, error) {
	end := len(dst) + limit + 1 // one byte beyond the limit shows whether there is more
	for len(dst) < end {
		if len(dst) == cap(dst) {
			dst = append(make([]byte, 0, min(max(2*len(dst), 512), end)), dst...)
		}
		n, err := r.Read(dst[len(dst):min(cap(dst), end)])
		dst = dst[:len(dst)+n]
		if err == io.EOF && len(dst) < end {
			return dst, nil
		}
		if err != nil && err != io.EOF {
			return dst, err
		}
	}
	return dst, ErrTooLarge
}

// xerialMagic starts the framing used by Java's snappy library. It is followed by two int32 versions, and then by
// blocks with an int32 length prefix.
var xerialMagic = []byte{0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0}

const (
	xerialHeader = 16
	// maxSnappyRatio is an upper bound on snappy's compression ratio. At best, 3 bytes expand to 64.
	maxSnappyRatio = 22
)

func decompressSnappy(dst, src []byte, limit int) (_ []byte, err error) {
	if !bytes.HasPrefix(src, xerialMagic) {
		return decompressSnappyBlock(dst, src, limit)
	}
	if len(src) < xerialHeader {
		return dst, io.ErrUnexpectedEOF
	}
	end := len(dst) + limit
	for src = src[xerialHeader:]; len(src) > 0; {
		if len(src) < 4 || uint64(binary.BigEndian.Uint32(src)) > uint64(len(src)-4) {
			return dst, io.ErrUnexpectedEOF
		}
		block := src[4:][:binary.BigEndian.Uint32(src)]
		src = src[4+len(block):]
		if dst, err = decompressSnappyBlock(dst, block, end-len(dst)); err != nil {
			return dst, err
		}
	}
	return dst, nil
}

func decompressSnappyBlock(dst, src []byte, limit int) ([]byte, error) {
	size, err := snappy.DecodedLen(src)
	switch {
	case err != nil:
		return dst, err
	case size/maxSnappyRatio > len(src):
		return dst, fmt.Errorf("a block of %d bytes cannot contain the %d bytes that it states", len(src), size)
	case size > limit:
		return dst, ErrTooLarge
	}
	if size > cap(dst)-len(dst) {
		dst = slices.Grow(dst, min(max(size, len(dst)), limit))
	}
	if _, err := snappy.Decode(dst[len(dst):len(dst)+size], src); err != nil {
		return dst, err
	}
	return dst[:len(dst)+size], nil
}
