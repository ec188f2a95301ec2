package client

import (
	"encoding/binary"
	"errors"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/stream/report"
)

// maxDecompressBytes is the size up to which the client decompresses a batch.
const maxDecompressBytes = record.MaxRecordsBytes

// UnreadableError is declared where users can read it.
type UnreadableError = report.UnreadableError

// errMisplaced describes a batch whose base offset is damaged. The checksum does not cover that field.
var errMisplaced = errors.New("the offsets of the batch do not fit those of its neighbors")

// wholeBatches returns the whole batches at the beginning of raw that have a valid checksum and ascending offsets, and the
// offset after them, or from if there are none. highWatermark is that of the response. Brokers may cut the last batch of an
// answer, which is no error. If the next batch is damaged, the error is an [UnreadableError].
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

// checkPlace returns an [UnreadableError] if a batch cannot have the offsets that it states. next is the offset that the
// reader expects, and after has the following batches.
//
// A gap before a batch is usually the work of compaction. But then the batch ends before the following one, and before the
// high watermark. A batch without a gap can be beyond that, because Kafka looks it up before it reads.
func checkPlace(b record.Batch, after []byte, next, highWatermark int64) error {
	following := record.Batch(after)
	overlaps := len(after) >= record.HeaderSize && after[magicAt] == record.Magic && following.BaseOffset() < b.NextOffset()
	switch {
	case b.BaseOffset() > next && (overlaps || b.NextOffset() > highWatermark):
		return &UnreadableError{First: next, Last: next + int64(b.LastOffsetDelta()), Err: errMisplaced}
	case overlaps: // either of the two can be wrong
		return &UnreadableError{First: next, Last: b.NextOffset() + int64(following.LastOffsetDelta()), Err: errMisplaced}
	}
	return nil
}

// lastOfDamaged returns the last offset of a damaged batch, whose first offset is at least next. The
// header of the batch after it is more reliable than the damaged one.
func lastOfDamaged(b record.Batch, after []byte, next int64) int64 {
	if len(after) > magicAt && after[magicAt] == record.Magic {
		return max(next, int64(binary.BigEndian.Uint64(after))-1)
	}
	return max(next, lastOffset(b))
}
