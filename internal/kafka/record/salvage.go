package record

import (
	"encoding/binary"
	"slices"
)

// MarkerSize is the size in bytes of the batch that ends a transaction.
const MarkerSize = HeaderSize + 17

// Found is the result of [Find].
type Found struct {
	Skipped []byte
	Batch   Batch // nil if there is none
	Rest    []byte
	// Mended reports whether Find has corrected the batch.
	Mended bool
}

// Find returns the first batch with a valid checksum in damaged data. For a batch at the very start of data, it
// repairs a single flipped bit in the length or magic, or anywhere in a transaction marker. The repair modifies data.
// The base offset and leader epoch may still be wrong, because the checksum doesn't cover them.
func Find(data []byte) Found {
	at := 0
	mended := false
	if !intact(data) && len(data) >= HeaderSize {
		// Trust the length field if possible. Scanning could find a batch embedded in a record's value.
		mended = mend(data)
		if !mended {
			size := SizeOf(data)
			plausible := size >= HeaderSize && size <= int64(len(data))
			if plausible && (size == int64(len(data)) || intact(data[size:])) {
				at = int(size)
			}
		}
	}
	for ; at < len(data); at++ {
		if intact(data[at:]) {
			end := at + int(SizeOf(data[at:]))
			return Found{data[:at], data[at:end:end], data[end:], mended}
		}
	}
	return Found{Skipped: data}
}

// intact reports whether data begins with a valid batch, whatever its base offset is.
func intact(data []byte) bool {
	if len(data) < HeaderSize || data[magicAt] != Magic {
		return false
	}
	b, size := Batch(data), SizeOf(data)
	return size >= HeaderSize && size <= int64(len(data)) && b[attributesAt] == 0 && b.Codec() <= CodecZstd &&
		b.Count() >= 0 && b.LastOffsetDelta() >= max(b.Count()-1, 0) && UpdateChecksum(0, data[ChecksumFrom:size]) == b.CRC()
}

// mend tries to repair a batch by flipping one bit, and reports whether it succeeded. It tries only the bits before
// the checksum field, or all of a transaction marker. Trying the millions of bits in a large batch could match the
// checksum by chance, and so produce a wrong repair.
func mend(data []byte) bool {
	end := crcAt
	if SizeOf(data) == MarkerSize {
		end = min(MarkerSize, len(data))
	}
	for bit := 8 * lengthAt; bit < 8*end; bit++ {
		data[bit/8] ^= 1 << (bit % 8)
		if intact(data) {
			return true
		}
		data[bit/8] ^= 1 << (bit % 8)
	}
	return false
}

// Placeholder returns a batch without records for the offsets in [from, to), which consumers skip.
func Placeholder(from, to int64, leaderEpoch int32, timestamp int64) Batch {
	build := NewBuilder(CodecNone)
	build.Append(timestamp, nil, nil, nil)
	b := Batch(build.Build(nil))
	b.SetBaseOffset(from)
	b.SetLeaderEpoch(leaderEpoch)
	binary.BigEndian.PutUint32(b[lastOffsetDeltaAt:], uint32(to-from-1))
	return b.WithoutTransaction(false)
}

// WithoutTransaction returns a non-transactional copy of the batch, with or without its records. Offsets and sequence
// numbers are preserved.
func (b Batch) WithoutTransaction(keepRecords bool) Batch {
	b = slices.Clone(b)
	b[attributesAt+1] &^= transactionalFlag
	if keepRecords {
		b.SetCRC()
		return b
	}
	b = b[:HeaderSize]
	b.finish(CodecNone, 0)
	return b
}
