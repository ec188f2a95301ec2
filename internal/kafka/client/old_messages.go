package client

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
)

// Topics that were written before Kafka 0.11, or later with an old message.format.version, contain
// messages of the formats 0 and 1 instead of batches:
//
//	offset (8) | length (4) | CRC-32 of the rest (4) | magic (1) | attributes (1) | ...
//
// A compressed message contains other messages and has the offset of the last one.
const (
	crcAt          = 12
	magicAt        = 16 // the same position as in a batch
	oldMessageSize = 26 // the smallest message: a header plus the key and value lengths
)

// isOld reports whether b starts with a legacy message (format 0 or 1).
func isOld(b []byte) bool { return len(b) > magicAt && b[magicAt] < record.Magic }

// split splits the first batch or old message off b. It returns [record.ErrTruncated] if b does not
// contain all of it.
func split(b []byte) (batch record.Batch, rest []byte, err error) {
	if !isOld(b) {
		return record.Parse(b)
	}
	size := record.SizeOf(b)
	switch {
	case size < oldMessageSize:
		return nil, b, fmt.Errorf("%w: a message of %d bytes", record.ErrCorrupt, size)
	case size > int64(len(b)):
		return nil, b, record.ErrTruncated
	}
	return b[:size:size], b[size:], nil
}

func checksum(b record.Batch) error {
	if !isOld(b) {
		return b.ValidateChecksum()
	}
	if stored, sum := binary.BigEndian.Uint32(b[crcAt:]), crc32.ChecksumIEEE(b[magicAt:]); stored != sum {
		return fmt.Errorf("%w: stored %#08x, computed %#08x", record.ErrCRC, stored, sum)
	}
	return nil
}

func lastOffset(b record.Batch) int64 {
	if isOld(b) {
		return b.BaseOffset()
	}
	return b.LastOffset()
}

// decompressor makes kgo use our decoder for the messages of one format.
type decompressor struct{ magic byte }

// Decompress implements [kgo.Decompressor].
func (d decompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if d.magic == 0 && codec == kgo.CodecLz4 {
		src = withLZ4HeaderChecksum(src)
	}
	return record.Decompress(nil, record.Codec(codec), src, maxDecompressBytes)
}

// withLZ4HeaderChecksum returns a copy of an LZ4 frame with its header checksum corrected. In format 0, Kafka's
// clients compute that byte incorrectly (KIP-57). Overwriting it is safe, because the message's CRC also covers the
// header.
func withLZ4HeaderChecksum(frame []byte) []byte {
	const checksumAt = 6
	if len(frame) <= checksumAt {
		return frame
	}
	mended := slices.Clone(frame)
	for range 256 { // try every value, since the library doesn't export its hash function
		if ok, _ := lz4.ValidFrameHeader(mended); ok {
			return mended
		}
		mended[checksumAt]++
	}
	return frame
}

// addOld decodes a legacy message. These are rare, so kgo's decoder is fast enough.
func (r *Records) addOld(b record.Batch, from int64) error {
	part := kmsg.NewFetchResponseTopicPartition()
	part.RecordBatches = b
	fetched, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: from}, &part, decompressor{b[magicAt]}, nil)
	if fetched.Err != nil {
		return fmt.Errorf("%w: %w", record.ErrCorrupt, fetched.Err)
	}
	for _, in := range fetched.Records {
		r.Bytes += record.RecordMemory + len(in.Key) + len(in.Value)
		r.Records = append(r.Records, record.Record{Offset: in.Offset, Timestamp: in.Timestamp.UnixMilli(), Key: in.Key, Value: in.Value})
	}
	return nil
}
