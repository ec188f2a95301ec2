package client

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/kafka/record"
)

// maxDecompressBytes limits the decompressed size of a batch.
const maxDecompressBytes = record.MaxRecordsBytes

// UnreadableError reports a damaged record batch. Later records in the partition are still readable. Users see it as
// report.UnreadableError.
type UnreadableError struct {
	Topic     string
	Partition int32
	// First and Last are the offsets of the first and the last record in the batch.
	First, Last int64
	// Err is the reason.
	Err error
}

// Error implements error.
func (e *UnreadableError) Error() string {
	// Another replica may have an intact copy, so suggest a repair first. Callers may append advice on skipping the batch.
	return fmt.Sprintf("client: partition %s-%d: cannot read offsets %d to %d: %v: "+
		"first run `leat partition verify %[1]s %[2]d`, which repairs a damaged replica from the others", e.Topic, e.Partition, e.First, e.Last, e.Err)
}

// Unwrap returns the reason.
func (e *UnreadableError) Unwrap() error { return e.Err }

// errMisplaced describes a batch whose base offset is damaged. The checksum does not cover that field.
var errMisplaced = errors.New("the batch's offsets are inconsistent with its neighbors")

// wholeBatches returns the longest prefix of raw that consists of complete batches with valid checksums and ascending
// offsets. next is the offset after that prefix, or from if the prefix is empty. highWatermark comes from the fetch
// response.
//
// Brokers may truncate the last batch of a response, so an incomplete batch isn't an error. A damaged batch results
// in an [UnreadableError].
func wholeBatches(raw []byte, from, highWatermark int64) (whole []byte, next int64, err error) {
	rest := raw
	next = from
	for {
		b, after, err := split(rest)
		if err == nil {
			if err = checksum(b); err != nil {
				err = &UnreadableError{First: max(next, b.BaseOffset()), Last: lastOfDamaged(b, after, next), Err: err}
			} else if !isOld(b) {
				err = checkPlace(b, after, next, highWatermark)
			}
		}
		if errors.Is(err, record.ErrTruncated) {
			return raw[:len(raw)-len(rest)], next, nil
		}
		if err != nil {
			return raw[:len(raw)-len(rest)], next, err
		}
		next = max(next, lastOffset(b)+1)
		rest = after
	}
}

// checkPlace returns an [UnreadableError] if b's offsets are impossible. next is the offset that the reader expects,
// and after holds the batches that follow b.
//
// A gap before a batch is usually caused by compaction. In that case, the batch must still end before the following
// batch and before the high watermark. A batch with no gap before it may exceed the high watermark, because Kafka
// looks up the high watermark before reading the log.
func checkPlace(b record.Batch, after []byte, next, highWatermark int64) error {
	following := record.Batch(after)
	overlaps := len(after) >= record.HeaderSize && after[magicAt] == record.Magic && following.BaseOffset() < b.NextOffset()
	switch {
	case b.BaseOffset() > next && (overlaps || b.NextOffset() > highWatermark):
		return &UnreadableError{First: next, Last: next + int64(b.LastOffsetDelta()), Err: errMisplaced}
	case overlaps: // either batch could have the wrong offset, so report both
		return &UnreadableError{First: next, Last: b.NextOffset() + int64(following.LastOffsetDelta()), Err: errMisplaced}
	}
	return nil
}

// lastOfDamaged returns the last offset of a damaged batch that starts at or after next. It prefers the following
// batch's header, which is more reliable than the damaged one.
func lastOfDamaged(b record.Batch, after []byte, next int64) int64 {
	if len(after) > magicAt && after[magicAt] == record.Magic {
		return max(next, int64(binary.BigEndian.Uint64(after))-1)
	}
	return max(next, lastOffset(b))
}
