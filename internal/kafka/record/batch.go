package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
)

// Returned errors wrap one of these and name the invalid field and its value.
var (
	// ErrTruncated means that the bytes end before the batch does.
	ErrTruncated = errors.New("record: batch is truncated")
	// ErrCorrupt means that lengths, counts or records contradict each other.
	ErrCorrupt = errors.New("record: batch is corrupt")
	// ErrMagic means that the batch does not have format version 2. Kafka 4.0 dropped versions 0
	// and 1 (KIP-724).
	ErrMagic = errors.New("record: batch format is not supported")
	// ErrCRC means that the checksum does not match the bytes.
	ErrCRC = errors.New("record: batch checksum does not match")
	// ErrTooLarge means that the decompressed records exceed the limit of the caller.
	ErrTooLarge = errors.New("record: decompressed records exceed the limit")
	// ErrCodec means that the batch has an unknown compression codec.
	ErrCodec = errors.New("record: unknown compression codec")
)

// Sizes of a batch in bytes.
const (
	// HeaderSize is the size of a batch header.
	HeaderSize = 61
	// LengthPrefix is the size of base offset and length, which the length field does not count.
	LengthPrefix = 12
	// Magic is the supported format version.
	Magic = 2
)

// Values of unset fields.
const (
	NoProducerID    = -1
	NoProducerEpoch = -1
	NoSequence      = -1
	NoTimestamp     = -1
)

const (
	lengthAt          = 8
	leaderEpochAt     = 12
	magicAt           = 16
	crcAt             = 17
	attributesAt      = 21
	lastOffsetDeltaAt = 23
	baseTimestampAt   = 27
	maxTimestampAt    = 35
	producerIDAt      = 43
	producerEpochAt   = 51
	baseSequenceAt    = 53
	countAt           = 57
)

const (
	codecMask         = 0x07
	logAppendTimeFlag = 0x08
	transactionalFlag = 0x10
	controlFlag       = 0x20
	deleteHorizonFlag = 0x40
)

// Codec is a compression codec, numbered as in a batch's attributes.
type Codec int8

// Kafka's compression codecs.
const (
	CodecNone Codec = iota
	CodecGzip
	CodecSnappy
	CodecLZ4
	CodecZstd
)

// codecNames holds the names of the codecs in Kafka's configuration.
var codecNames = []string{CodecNone: "none", CodecGzip: "gzip", CodecSnappy: "snappy", CodecLZ4: "lz4", CodecZstd: "zstd"}

// String returns the name of the codec in Kafka's configuration.
func (c Codec) String() string {
	if c < 0 || int(c) >= len(codecNames) {
		return fmt.Sprintf("codec %d", int8(c))
	}
	return codecNames[c]
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Batch is one complete record batch, including its header. Its methods read and write the bytes in place. They panic
// if the header is incomplete, which can't happen with a batch from [Parse].
type Batch []byte

// Parse splits the first batch off b without copying it. It checks only the magic and the length:
// see [Batch.Validate]. It returns [ErrTruncated] if b does not contain a whole batch.
func Parse(b []byte) (batch Batch, rest []byte, err error) {
	if len(b) <= magicAt {
		return nil, b, fmt.Errorf("%w: %d bytes, a header has %d", ErrTruncated, len(b), HeaderSize)
	}
	if b[magicAt] != Magic {
		return nil, b, fmt.Errorf("%w: magic %d, want %d", ErrMagic, int8(b[magicAt]), Magic)
	}
	length := SizeOf(b)
	if length < HeaderSize {
		return nil, b, fmt.Errorf("%w: length field %d, at least %d", ErrCorrupt, length-LengthPrefix, HeaderSize-LengthPrefix)
	}
	if length > int64(len(b)) {
		return nil, b, fmt.Errorf("%w: batch of %d bytes, only %d are present", ErrTruncated, length, len(b))
	}
	return Batch(b[:length:length]), b[length:], nil
}

// SizeOf returns the size in bytes of the batch that starts with header, which must have at least
// [LengthPrefix] bytes. The size is not validated: it can be negative or larger than the input.
func SizeOf(header []byte) int64 {
	return int64(int32(binary.BigEndian.Uint32(header[lengthAt:]))) + LengthPrefix
}

// Validate checks the header and the checksum, but not the records. It accepts every batch that a
// log can contain, for example compacted batches with fewer records than offsets.
func (b Batch) Validate() error {
	if err := b.ValidateHeader(); err != nil {
		return err
	}
	return b.ValidateChecksum()
}

// ValidateChecksum checks only the checksum.
func (b Batch) ValidateChecksum() error {
	if sum := crc32.Checksum(b[attributesAt:], castagnoli); sum != b.CRC() {
		return fmt.Errorf("%w: stored %#08x, computed %#08x", ErrCRC, b.CRC(), sum)
	}
	return nil
}

// ValidateHeader checks the header fields and the batch's length, but not the checksum.
func (b Batch) ValidateHeader() error {
	if err := b.ValidateFields(); err != nil {
		return err
	}
	if size := SizeOf(b); size != int64(len(b)) {
		return fmt.Errorf("%w: length field says %d bytes, batch has %d", ErrCorrupt, size, len(b))
	}
	return nil
}

// ValidateFields checks only the header fields, so b doesn't need to include the records.
func (b Batch) ValidateFields() error {
	if len(b) < HeaderSize {
		return fmt.Errorf("%w: %d bytes, a header has %d", ErrTruncated, len(b), HeaderSize)
	}
	if b[magicAt] != Magic {
		return fmt.Errorf("%w: magic %d, want %d", ErrMagic, int8(b[magicAt]), Magic)
	}
	if size := SizeOf(b); size < HeaderSize {
		return fmt.Errorf("%w: length field says %d bytes, a header has %d", ErrCorrupt, size, HeaderSize)
	}
	count, delta := b.Count(), b.LastOffsetDelta()
	if count < 0 || delta < 0 || int64(delta) < int64(count)-1 {
		return fmt.Errorf("%w: %d records with last offset delta %d", ErrCorrupt, count, delta)
	}
	if b.BaseOffset() < 0 || b.BaseOffset() > math.MaxInt64-int64(delta)-1 {
		return fmt.Errorf("%w: base offset %d with last offset delta %d", ErrCorrupt, b.BaseOffset(), delta)
	}
	if b.Codec() > CodecZstd {
		return fmt.Errorf("%w: %d", ErrCodec, b.Codec())
	}
	return nil
}

// ChecksumFrom is the position of the first byte that the checksum of a batch covers.
const ChecksumFrom = attributesAt

// UpdateChecksum computes a checksum incrementally, for batches that aren't entirely in memory. Start with a sum of 0
// at byte [ChecksumFrom].
func UpdateChecksum(sum uint32, b []byte) uint32 { return crc32.Update(sum, castagnoli, b) }

// ValidateProduced checks the additional rules for batches from clients: at least one record, no gaps
// between offsets, no control batch, and a valid producer id, epoch and sequence where needed.
func (b Batch) ValidateProduced() error {
	switch count, delta := b.Count(), b.LastOffsetDelta(); {
	case count <= 0 || delta != count-1:
		return fmt.Errorf("%w: %d records with last offset delta %d", ErrCorrupt, count, delta)
	case b.IsControl():
		return fmt.Errorf("%w: clients may not write control batches", ErrCorrupt)
	case b.ProducerID() < 0 && b.IsTransactional():
		return fmt.Errorf("%w: transactional without a producer id", ErrCorrupt)
	case b.ProducerID() >= 0 && (b.ProducerEpoch() < 0 || b.BaseSequence() < 0):
		return fmt.Errorf("%w: producer %d with epoch %d and sequence %d", ErrCorrupt, b.ProducerID(), b.ProducerEpoch(), b.BaseSequence())
	}
	return nil
}

// BaseOffset returns the offset of the first record. Compaction may have removed that record.
func (b Batch) BaseOffset() int64 { return int64(binary.BigEndian.Uint64(b)) }

// LastOffset returns the offset of the last record.
func (b Batch) LastOffset() int64 { return b.BaseOffset() + int64(b.LastOffsetDelta()) }

// NextOffset returns the offset that follows the batch.
func (b Batch) NextOffset() int64 { return b.LastOffset() + 1 }

// LastOffsetDelta returns the difference between the last offset and the base offset.
func (b Batch) LastOffsetDelta() int32 {
	return int32(binary.BigEndian.Uint32(b[lastOffsetDeltaAt:]))
}

// LeaderEpoch returns the epoch of the leader that appended the batch.
func (b Batch) LeaderEpoch() int32 { return int32(binary.BigEndian.Uint32(b[leaderEpochAt:])) }

// Size returns the size of the whole batch in bytes according to its header.
func (b Batch) Size() int { return int(SizeOf(b)) }

// CRC returns the stored checksum.
func (b Batch) CRC() uint32 { return binary.BigEndian.Uint32(b[crcAt:]) }

// Attributes returns all attribute bits.
func (b Batch) Attributes() int16 { return int16(binary.BigEndian.Uint16(b[attributesAt:])) }

// Codec returns the compression codec of the records.
func (b Batch) Codec() Codec { return Codec(b[attributesAt+1] & codecMask) }

// IsTransactional reports whether the batch belongs to a transaction.
func (b Batch) IsTransactional() bool { return b[attributesAt+1]&transactionalFlag != 0 }

// IsControl reports whether the batch contains a control record: a transaction marker or an entry of
// the metadata quorum. Consumers do not return control records.
func (b Batch) IsControl() bool { return b[attributesAt+1]&controlFlag != 0 }

// IsLogAppendTime reports whether MaxTimestamp is the append time and applies to all records.
func (b Batch) IsLogAppendTime() bool { return b[attributesAt+1]&logAppendTimeFlag != 0 }

// HasDeleteHorizon reports whether BaseTimestamp is the time after which compaction may remove the
// tombstones of the batch (KIP-534).
func (b Batch) HasDeleteHorizon() bool { return b[attributesAt+1]&deleteHorizonFlag != 0 }

// BaseTimestamp returns the first record's timestamp in milliseconds.
func (b Batch) BaseTimestamp() int64 { return int64(binary.BigEndian.Uint64(b[baseTimestampAt:])) }

// MaxTimestamp returns the largest timestamp of the records in milliseconds.
func (b Batch) MaxTimestamp() int64 { return int64(binary.BigEndian.Uint64(b[maxTimestampAt:])) }

// ProducerID returns the idempotent producer's ID, or NoProducerID.
func (b Batch) ProducerID() int64 { return int64(binary.BigEndian.Uint64(b[producerIDAt:])) }

// ProducerEpoch returns the producer's epoch, or NoProducerEpoch.
func (b Batch) ProducerEpoch() int16 { return int16(binary.BigEndian.Uint16(b[producerEpochAt:])) }

// BaseSequence returns the first record's sequence number, or NoSequence.
func (b Batch) BaseSequence() int32 { return int32(binary.BigEndian.Uint32(b[baseSequenceAt:])) }

// LastSequence returns the last record's sequence number, or NoSequence.
func (b Batch) LastSequence() int32 {
	base := b.BaseSequence()
	if base == NoSequence {
		return NoSequence
	}
	return AddSequence(base, b.LastOffsetDelta())
}

// AddSequence adds delta, which may be negative, to a sequence number. Sequence numbers wrap to 0
// after the largest int32.
func AddSequence(sequence, delta int32) int32 {
	return int32((int64(sequence) + int64(delta) + 1<<31) & math.MaxInt32)
}

// Count returns the number of records.
func (b Batch) Count() int32 { return int32(binary.BigEndian.Uint32(b[countAt:])) }

// Records returns the possibly compressed bytes after the header.
func (b Batch) Records() []byte { return b[HeaderSize:] }

// SetBaseOffset sets the base offset, which the checksum does not cover.
func (b Batch) SetBaseOffset(offset int64) { binary.BigEndian.PutUint64(b, uint64(offset)) }

// SetLeaderEpoch sets the leader epoch, which the checksum does not cover.
func (b Batch) SetLeaderEpoch(epoch int32) {
	binary.BigEndian.PutUint32(b[leaderEpochAt:], uint32(epoch))
}

// SetBaseSequence sets the first record's sequence number and updates the checksum.
func (b Batch) SetBaseSequence(sequence int32) {
	binary.BigEndian.PutUint32(b[baseSequenceAt:], uint32(sequence))
	b.SetCRC()
}

// SetLogAppendTime sets the append time in milliseconds and updates the checksum.
func (b Batch) SetLogAppendTime(milliseconds int64) {
	b[attributesAt+1] |= logAppendTimeFlag
	binary.BigEndian.PutUint64(b[maxTimestampAt:], uint64(milliseconds))
	b.SetCRC()
}

// SetCRC updates the checksum.
func (b Batch) SetCRC() {
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[attributesAt:], castagnoli))
}

// finish completes the header after the records that follow it have changed.
func (b Batch) finish(codec Codec, count int32) {
	b.setCodec(codec)
	binary.BigEndian.PutUint32(b[lengthAt:], uint32(len(b)-LengthPrefix))
	binary.BigEndian.PutUint32(b[countAt:], uint32(count))
	b.SetCRC()
}
