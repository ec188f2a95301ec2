package record

import (
	"encoding/binary"
	"fmt"
	"math"
)

// Contents describes the records of a produced batch.
type Contents struct {
	// MinTimestamp and MaxTimestamp are in milliseconds, and ignore records without a timestamp.
	// Both are NoTimestamp if no record has one.
	MinTimestamp, MaxTimestamp int64
	// Keyless is true if any record has a null key.
	Keyless bool
	// LargestRecord is the size of the largest record in bytes, excluding its length prefix.
	LargestRecord int
}

// CheckRecords validates the decompressed records of a produced batch. It returns [ErrCorrupt] unless the record
// count matches the header, the offsets are consecutive, and each record's fields add up to its length. It doesn't
// allocate, and skips over keys and values.
func (b Batch) CheckRecords(records []byte) (Contents, error) {
	c := Contents{MinTimestamp: math.MaxInt64, MaxTimestamp: NoTimestamp}
	base := b.BaseTimestamp()
	count := int(b.Count())
	at := 0
	for n := range count {
		// Each call site falls back to longVarint itself, because a helper that did both would be too large to inline.
		length, next := shortVarint(records, at)
		if next == 0 {
			length, next = longVarint(records, at, 32)
		}
		if length&1 != 0 || next > len(records) || length>>1 > uint64(len(records)-next) {
			return c, fmt.Errorf("%w: record %d of %d is missing or incomplete", ErrCorrupt, n, count)
		}
		end := next + int(length>>1)
		c.LargestRecord = max(c.LargestRecord, end-next)

		at = next + 1 // skip the attributes byte
		delta, next := shortVarint(records, at)
		if next == 0 {
			delta, next = longVarint(records, at, 64)
		}
		if t := base + (int64(delta>>1) ^ -int64(delta&1)); t != NoTimestamp {
			c.MinTimestamp = min(c.MinTimestamp, t)
			c.MaxTimestamp = max(c.MaxTimestamp, t)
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

// maxRecordHeaders limits the number of headers in a record, to bound readers' memory use. A header that is encoded
// in 2 bytes takes 40 bytes once decoded.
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

// longVarint reads a varint of any length. It rejects values wider than bits, because Java clients couldn't read them.
func longVarint(b []byte, at, bits int) (zigzag uint64, next int) {
	zigzag, n := binary.Uvarint(b[min(at, len(b)):])
	tooWide := bits == 32 && (n > binary.MaxVarintLen32 || zigzag > math.MaxUint32)
	if n <= 0 || tooWide {
		return 0, len(b) + 1
	}
	return zigzag, at + n
}

// skipField skips a field, given its zigzag-encoded length.
func skipField(b []byte, at int, length uint64) int {
	if (length&1 != 0 && length != null) || length>>1 > uint64(len(b)) {
		return len(b) + 1
	}
	return at + int(length>>1)
}

func skipHeaders(b []byte, at int) int {
	fields, at := longVarint(b, at, 32) // zigzag doubles the header count, giving the number of keys and values
	if fields&1 != 0 || fields > 2*maxRecordHeaders {
		return len(b) + 1
	}
	for n := uint64(0); n < fields && at <= len(b); n++ {
		length, next := shortVarint(b, at)
		if next == 0 {
			length, next = longVarint(b, at, 32)
		}
		if n&1 == 0 && length == null { // even fields are header keys, which can't be null
			return len(b) + 1
		}
		at = skipField(b, next, length)
	}
	return at
}

// SetCreateTime sets the maximum timestamp, sets the timestamp type to CreateTime, and updates the checksum.
func (b Batch) SetCreateTime(maxTimestamp int64) {
	b[attributesAt+1] &^= logAppendTimeFlag
	binary.BigEndian.PutUint64(b[maxTimestampAt:], uint64(maxTimestamp))
	b.SetCRC()
}

// UnpackSlack is the extra buffer capacity that [Batch.Unpack] needs beyond its limit, because decoders check the
// limit only after each block.
const UnpackSlack = 256 << 10

// Unpack decompresses a produced batch's records into buffer. Unlike [Decompress], it rejects codec variants that
// Leat can read but Kafka's clients can't.
func (b Batch) Unpack(buffer []byte, limit int) (records []byte, err error) {
	switch src := b.Records(); {
	case b.Codec() == CodecLZ4 && !isPlainLZ4(src):
		return nil, fmt.Errorf("%w: lz4: the records must be one frame of independent blocks", ErrCorrupt)
	case b.Codec() == CodecZstd && largestZstdWindow(src) > maxZstdWindow:
		return nil, fmt.Errorf("%w: zstd: the window must not exceed %d bytes", ErrCorrupt, maxZstdWindow)
	default:
		return Decompress(buffer[:0], b.Codec(), src, limit)
	}
}

// maxZstdWindow is the largest window that the zstd library of Kafka's clients reads.
const maxZstdWindow = 128 << 20

// largestZstdWindow returns the largest window that a frame of src announces.
func largestZstdWindow(src []byte) (window uint64) {
	for len(src) > 0 {
		f, rest, err := parseZstdFrame(src)
		if err != nil {
			break // leave the error for Decompress to report
		}
		window = max(window, f.WindowSize)
		src = rest
	}
	return window
}

// isPlainLZ4 reports whether src is exactly one LZ4 frame with independent blocks and no dictionary.
func isPlainLZ4(src []byte) bool {
	const (
		magic                 = 0x184d2204
		version1, independent = 0x40, 0x20
		blockChecksum         = 0x10
		contentSize           = 0x08
		contentChecksum       = 0x04
		blockSizeBits         = 0x70
	)
	if len(src) < 7 || binary.LittleEndian.Uint32(src) != magic ||
		src[4]&^(blockChecksum|contentSize|contentChecksum) != version1|independent || src[5]&^blockSizeBits != 0 {
		return false
	}
	optional := func(flag byte, size int64) int64 { return int64(min(src[4]&flag, 1)) * size }
	for at := 7 + optional(contentSize, 8); at+4 <= int64(len(src)); {
		size := int64(binary.LittleEndian.Uint32(src[at:]) & math.MaxInt32)
		at += 4
		if size == 0 {
			return at+optional(contentChecksum, 4) == int64(len(src))
		}
		at += size + optional(blockChecksum, 4)
	}
	return false
}
