package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"sync"

	"github.com/golang/snappy"
	"github.com/klauspost/compress/zstd"
)

// Contents describes the records of a produced batch.
type Contents struct {
	// MinTimestamp and MaxTimestamp are in milliseconds, and ignore records without a timestamp.
	// Both are NoTimestamp if no record has one.
	MinTimestamp, MaxTimestamp int64
	// Keyless reports whether a record has no key.
	Keyless bool
	// LargestRecord is the size of the largest record in bytes, without its length.
	LargestRecord int
}

// CheckRecords checks the decompressed records of a produced batch: their number is that in the
// header, their offsets have no gaps, and their fields fill them exactly. It returns [ErrCorrupt]
// otherwise. It does not allocate, and reads neither keys nor values.
func (b Batch) CheckRecords(records []byte) (Contents, error) {
	c := Contents{MinTimestamp: math.MaxInt64, MaxTimestamp: NoTimestamp}
	base, count := b.BaseTimestamp(), int(b.Count())
	at := 0
	for n := range count {
		// The compiler inlines shortVarint, but not a function that also falls back to longVarint.
		length, next := shortVarint(records, at)
		if next == 0 {
			length, next = longVarint(records, at, 32)
		}
		if length&1 != 0 || next > len(records) || length>>1 > uint64(len(records)-next) {
			return c, fmt.Errorf("%w: record %d of %d is missing or incomplete", ErrCorrupt, n, count)
		}
		end := next + int(length>>1)
		c.LargestRecord = max(c.LargestRecord, end-next)

		at = next + 1 // after the attributes
		delta, next := shortVarint(records, at)
		if next == 0 {
			delta, next = longVarint(records, at, 64)
		}
		if t := base + (int64(delta>>1) ^ -int64(delta&1)); t != NoTimestamp {
			c.MinTimestamp, c.MaxTimestamp = min(c.MinTimestamp, t), max(c.MaxTimestamp, t)
		}

		at = next
		if delta, next = shortVarint(records, at); next == 0 {
			delta, next = longVarint(records, at, 32)
		}
		if delta != uint64(n)<<1 {
			return c, fmt.Errorf("%w: record %d has the wrong offset delta", ErrCorrupt, n)
		}

		at = next
		if length, next = shortVarint(records, at); next == 0 {
			length, next = longVarint(records, at, 32)
		}
		c.Keyless = c.Keyless || length == null

		at = skipField(records, next, length)
		if length, next = shortVarint(records, at); next == 0 {
			length, next = longVarint(records, at, 32)
		}
		at = skipField(records, next, length)

		if (at != end-1 || records[at] != 0) && skipHeaders(records[:end], at) != end {
			return c, fmt.Errorf("%w: the fields of record %d do not fit its size, or it has more than %d headers", ErrCorrupt, n, maxRecordHeaders)
		}
		at = end
	}
	if at != len(records) {
		return c, fmt.Errorf("%w: %d bytes after the last of %d records", ErrCorrupt, len(records)-at, count)
	}
	c.MinTimestamp = min(c.MinTimestamp, c.MaxTimestamp)
	return c, nil
}

// maxRecordHeaders bounds the memory of readers, which need 40 bytes for a header of two.
const maxRecordHeaders = 1 << 16

// null is the length -1 in zigzag encoding.
const null = 1

// The following functions take and return positions in b. After an error the position is beyond
// len(b) and stays there, so one check at the end of a record is enough.

// shortVarint reads a varint of one or two bytes and leaves it in zigzag encoding. next is 0 if the
// caller must use longVarint.
func shortVarint(b []byte, at int) (zigzag uint64, next int) {
	if at+1 >= len(b) {
		return 0, 0
	}
	first := uint64(b[at])
	if first < 0x80 {
		return first, at + 1
	}
	if second := uint64(b[at+1]); second < 0x80 {
		return first&0x7f | second<<7, at + 2
	}
	return 0, 0
}

// longVarint reads any varint of a field with that many bits. Java cannot read wider ones.
func longVarint(b []byte, at, bits int) (zigzag uint64, next int) {
	zigzag, n := binary.Uvarint(b[min(at, len(b)):])
	if n <= 0 || bits == 32 && (n > binary.MaxVarintLen32 || zigzag > math.MaxUint32) {
		return 0, len(b) + 1
	}
	return zigzag, at + n
}

// skipField skips bytes whose length is in zigzag encoding.
func skipField(b []byte, at int, length uint64) int {
	if length&1 != 0 && length != null || length>>1 > uint64(len(b)) {
		return len(b) + 1
	}
	return at + int(length>>1)
}

func skipHeaders(b []byte, at int) int {
	fields, at := longVarint(b, at, 32) // zigzag doubles the count, and a header has two fields
	if fields&1 != 0 || fields > 2*maxRecordHeaders {
		return len(b) + 1
	}
	for n := uint64(0); n < fields && at <= len(b); n++ {
		length, next := shortVarint(b, at)
		if next == 0 {
			length, next = longVarint(b, at, 32)
		}
		if n&1 == 0 && length == null { // a header needs a key
			return len(b) + 1
		}
		at = skipField(b, next, length)
	}
	return at
}

// SetCreateTime sets the largest timestamp, marks the timestamps as those of the producer, and updates
// the checksum.
func (b Batch) SetCreateTime(maxTimestamp int64) {
	b[attributesAt+1] &^= logAppendTimeFlag
	binary.BigEndian.PutUint64(b[maxTimestampAt:], uint64(maxTimestamp))
	b.SetCRC()
}

// UnpackSlack is the capacity beyond its limit that the buffer of [Batch.Unpack] needs, because
// decoders notice the limit only after a block.
const UnpackSlack = 256 << 10

// Unpack is [Decompress] for the records of a produced batch. It writes them to buffer. It refuses the
// extensions of the codecs that Go's libraries can read but Kafka's clients cannot.
//
// After [ErrTooLarge], a larger limit can reveal [ErrCorrupt]. Unpack changes b while it runs, so no other
// goroutine may read b meanwhile.
func (b Batch) Unpack(buffer []byte, limit int) (records []byte, err error) {
	switch src := b.Records(); {
	case b.Codec() == CodecSnappy:
		records, err = decompressSnappy(buffer[:0], src, limit, snappy.Decode)
	case b.Codec() == CodecZstd:
		records, err = unpackZstd(buffer, src, limit)
	case b.Codec() == CodecLZ4 && !isPlainLZ4(src):
		err = errors.New("the records must be one frame of independent blocks")
	default:
		return Decompress(buffer[:0], b.Codec(), src, limit)
	}
	if err != nil && !errors.Is(err, ErrTooLarge) {
		err = fmt.Errorf("%w: %s: %w", ErrCorrupt, b.Codec(), err)
	}
	return records, err
}

// zstdUnpackers get a memory limit for each call, and stop at it. The decoders of [Decompress] stop only after they have
// copied the full buffer, which leaves megabytes of garbage for each decompression bomb.
var zstdUnpackers = sync.Pool{New: newZstdDecoder}

func unpackZstd(buffer, src []byte, limit int) (records []byte, err error) {
	d := zstdUnpackers.Get().(*zstd.Decoder)
	defer zstdUnpackers.Put(d)
	if err := d.ResetWithOptions(nil, zstd.WithDecoderMaxMemory(uint64(max(limit, 1)))); err != nil {
		return nil, err
	}
	// The decoder refuses a window that is larger than its limit. But records that fit the limit cannot use more of it.
	narrowed := math.MaxInt
	if limit <= sizedFrom && limit >= zstd.MinWindowSize && hasLargeWindow(src, limit) {
		defer func(original byte) { src[zstdWindowAt] = original }(src[zstdWindowAt])
		exponent := bits.Len(uint(limit/zstd.MinWindowSize)) - 1
		src[zstdWindowAt], narrowed = byte(exponent<<3), zstd.MinWindowSize<<exponent
	}
	records, err = d.DecodeAll(src, buffer[:0])
	if len(records) > limit || errors.Is(err, zstd.ErrDecoderSizeExceeded) || errors.Is(err, zstd.ErrWindowSizeExceeded) ||
		err != nil && len(records)+maxZstdBlock > narrowed { // the failed block may need more than the narrowed window
		err = fmt.Errorf("%w of %d bytes", ErrTooLarge, limit)
	}
	return records, err
}

const (
	// zstdWindowAt is the position of the Window_Descriptor in a frame (RFC 8878, 3.1.1.1.2).
	zstdWindowAt = 5
	// maxZstdBlock is the largest decompressed size of a block.
	maxZstdBlock = 128 << 10
	// maxZstdWindow is the largest window that the zstd library of Kafka's clients reads.
	maxZstdWindow = 128 << 20
)

// hasLargeWindow reports whether the first frame of src announces a valid window of more than limit bytes.
func hasLargeWindow(src []byte, limit int) bool {
	var h zstd.Header
	return h.Decode(src) == nil && h.WindowSize > uint64(limit) && h.WindowSize <= maxZstdWindow
}

// isPlainLZ4 reports whether src is exactly one LZ4 frame with independent blocks and no dictionary.
func isPlainLZ4(src []byte) bool {
	const (
		magic                                       = 0x184d2204
		version1, independent                       = 0x40, 0x20
		blockChecksum, contentSize, contentChecksum = 0x10, 0x08, 0x04
		blockSizeBits                               = 0x70
	)
	if len(src) < 7 || binary.LittleEndian.Uint32(src) != magic ||
		src[4]&^(blockChecksum|contentSize|contentChecksum) != version1|independent || src[5]&^blockSizeBits != 0 {
		return false
	}
	optional := func(flag byte, size int64) int64 { return int64(min(src[4]&flag, 1)) * size }
	for at := 7 + optional(contentSize, 8); at+4 <= int64(len(src)); {
		size := int64(binary.LittleEndian.Uint32(src[at:]) & math.MaxInt32)
		if at += 4; size == 0 {
			return at+optional(contentChecksum, 4) == int64(len(src))
		}
		at += size + optional(blockChecksum, 4)
	}
	return false
}
