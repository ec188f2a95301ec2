package record

import (
	"encoding/binary"
	"fmt"
	"math/bits"
)

// Builder builds record batches. Offsets start at 0, because the log assigns the final ones. A Builder can be reused
// after Reset. It is not safe for concurrent use.
type Builder struct {
	codec         Codec
	attributes    int16
	records       []byte // encoded, not compressed
	count         int32
	lastDelta     int32
	baseTimestamp int64
	fixedBase     bool // don't take baseTimestamp from the first record
	maxTimestamp  int64
	producerID    int64
	producerEpoch int16
	baseSequence  int32
}

// NewBuilder returns a builder of batches that are compressed with codec. It panics if the codec
// does not exist.
func NewBuilder(codec Codec) *Builder {
	if codec < CodecNone || codec > CodecZstd {
		panic(fmt.Sprintf("record: NewBuilder: %v", codec))
	}
	b := &Builder{codec: codec}
	b.Reset()
	return b
}

// Reset removes records, producer and flags. It keeps the codec and the allocated memory.
func (b *Builder) Reset() {
	*b = Builder{
		codec: b.codec, records: b.records[:0], lastDelta: -1, maxTimestamp: NoTimestamp, baseTimestamp: NoTimestamp,
		producerID: NoProducerID, producerEpoch: NoProducerEpoch, baseSequence: NoSequence,
	}
}

// SetProducer sets the id and the epoch of an idempotent producer, and the sequence number of the
// first record. Transaction markers have [NoSequence].
func (b *Builder) SetProducer(id int64, epoch int16, baseSequence int32) {
	b.producerID = id
	b.producerEpoch = epoch
	b.baseSequence = baseSequence
}

// SetControl makes the batch a control batch.
func (b *Builder) SetControl() { b.attributes |= controlFlag }

// SetTransactional makes the batch part of the transaction of its producer.
func (b *Builder) SetTransactional() { b.attributes |= transactionalFlag }

// Count returns the number of records.
func (b *Builder) Count() int { return int(b.count) }

// Size returns the size of the batch in bytes before compression.
func (b *Builder) Size() int { return HeaderSize + len(b.records) }

// Cap returns the capacity of the buffer that holds the records.
func (b *Builder) Cap() int { return cap(b.records) }

// MoveTo copies the records to the start of buffer, which the builder uses from now on. It returns the previous buffer.
func (b *Builder) MoveTo(buffer []byte) (previous []byte) {
	previous = b.records
	b.records = append(buffer[:0], previous...)
	return previous
}

// Append adds a record at the next offset. The timestamp is in milliseconds, and a nil key or
// value is null. Append copies the bytes.
func (b *Builder) Append(timestamp int64, key, value []byte, headers []Header) {
	b.AppendAt(b.lastDelta+1, timestamp, key, value, headers)
}

// AppendAt adds a record at the given offset delta, which must exceed the previous record's. Use it to build
// compacted batches, whose offsets have gaps.
func (b *Builder) AppendAt(delta int32, timestamp int64, key, value []byte, headers []Header) {
	if delta <= b.lastDelta {
		panic(fmt.Sprintf("record: AppendAt: offset delta %d after %d", delta, b.lastDelta))
	}
	if b.count == 0 {
		b.maxTimestamp = timestamp
		if !b.fixedBase {
			b.baseTimestamp = timestamp
		}
	}
	b.count++
	b.lastDelta = delta
	b.maxTimestamp = max(b.maxTimestamp, timestamp)
	timestampDelta := timestamp - b.baseTimestamp
	size := 1 + varintSize(timestampDelta) + varintSize(int64(delta)) + bytesSize(key) + bytesSize(value) + varintSize(int64(len(headers)))
	for i := range headers {
		size += varintSize(int64(len(headers[i].Key))) + len(headers[i].Key) + bytesSize(headers[i].Value)
	}
	r := binary.AppendVarint(b.records, int64(size))
	r = append(r, 0)
	r = binary.AppendVarint(r, timestampDelta)
	r = binary.AppendVarint(r, int64(delta))
	r = appendBytes(r, key)
	r = appendBytes(r, value)
	r = binary.AppendVarint(r, int64(len(headers)))
	for i := range headers {
		r = binary.AppendVarint(r, int64(len(headers[i].Key)))
		r = append(r, headers[i].Key...)
		r = appendBytes(r, headers[i].Value)
	}
	b.records = r
}

// Build appends the batch to dst, with base offset 0 and leader epoch -1. It does not compress
// records that would not shrink. The builder keeps its records until Reset.
func (b *Builder) Build(dst []byte) []byte {
	start := len(dst)
	dst = grow(dst, HeaderSize+len(b.records))
	dst = dst[:start+HeaderSize]
	clear(dst[start:])
	codec := b.codec
	if codec != CodecNone {
		compressed, err := Compress(dst, codec, b.records)
		if err != nil {
			panic("record: Build: " + err.Error()) // impossible: the codec exists, and memory accepts all writes
		}
		dst = compressed
		if len(dst)-start-HeaderSize >= len(b.records) {
			codec, dst = CodecNone, dst[:start+HeaderSize]
		}
	}
	if codec == CodecNone {
		dst = append(dst, b.records...)
	}
	batch := Batch(dst[start:])
	batch.SetLeaderEpoch(-1)
	batch[magicAt] = Magic
	binary.BigEndian.PutUint16(batch[attributesAt:], uint16(b.attributes))
	binary.BigEndian.PutUint32(batch[lastOffsetDeltaAt:], uint32(max(b.lastDelta, 0)))
	binary.BigEndian.PutUint64(batch[baseTimestampAt:], uint64(b.baseTimestamp))
	binary.BigEndian.PutUint64(batch[maxTimestampAt:], uint64(b.maxTimestamp))
	binary.BigEndian.PutUint64(batch[producerIDAt:], uint64(b.producerID))
	binary.BigEndian.PutUint16(batch[producerEpochAt:], uint16(b.producerEpoch))
	binary.BigEndian.PutUint32(batch[baseSequenceAt:], uint32(b.baseSequence))
	batch.finish(codec, b.count)
	return dst
}

func appendBytes(dst, b []byte) []byte {
	if b == nil {
		return append(dst, 1) // -1 as a zigzag varint
	}
	dst = binary.AppendVarint(dst, int64(len(b)))
	return append(dst, b...)
}

func bytesSize(b []byte) int {
	if b == nil {
		return 1
	}
	return varintSize(int64(len(b))) + len(b)
}

func varintSize(v int64) int {
	zigzag := uint64(v<<1) ^ uint64(v>>63)
	return (bits.Len64(zigzag|1) + 6) / 7
}

// grow returns dst with capacity for n more bytes. Unlike [slices.Grow], it allocates no more than that.
func grow(dst []byte, n int) []byte {
	if cap(dst)-len(dst) >= n {
		return dst
	}
	return append(make([]byte, 0, len(dst)+n), dst...)
}
