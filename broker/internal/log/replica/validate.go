package replica

import (
	"errors"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Validate implements [partition.Partition].
func (r *Replica) Validate(batch record.Batch, line *sync.Mutex) (refusal *kerr.Error) {
	if r.log == nil {
		return nil // leave it to Append to report the error
	}
	cfg := r.log.Config()
	if len(batch) > min(cfg.MaxBatchBytes, record.MaxRecordsBytes) {
		return kerr.MessageTooLarge
	}
	var contents record.Contents
	var err error
	if batch.Codec() == record.CodecNone {
		contents, err = batch.CheckRecords(batch.Records())
	} else {
		err = r.manager.unpacker.with(unpackLimit(cfg.MaxBatchBytes), line, func(buffer []byte, limit int) error {
			records, err := batch.Unpack(buffer, limit)
			if err != nil {
				return err
			}
			contents, err = batch.CheckRecords(records)
			return err
		})
	}
	switch {
	case errors.Is(err, record.ErrTooLarge):
		refusal = wire.Errorf(kerr.MessageTooLarge, "%v: send smaller batches", err)
	case err != nil:
		refusal = wire.Errorf(kerr.InvalidRecord, "%v", err)
	case batch.Codec() != record.CodecNone && contents.LargestRecord > int(r.maxRecord.Load()):
		refusal = wire.Errorf(kerr.InvalidRecord, "a record has %d bytes after decompression, but max.decompressed.message.bytes is %d",
			contents.LargestRecord, r.maxRecord.Load())
	case contents.Keyless && cfg.Compact:
		refusal = wire.Errorf(kerr.InvalidRecord, "a record has no key, but the topic is compacted")
	case cfg.LogAppendTime && batch.IsLogAppendTime():
		refusal = wire.Errorf(kerr.InvalidTimestamp, "only the broker can set the timestamp type LogAppendTime")
	case cfg.LogAppendTime:
		return nil
	// The log itself checks the first and the maximum timestamp, after ruling out retries. Only the minimum is checked
	// here.
	case cfg.TimestampBeforeMax >= 0 && contents.MinTimestamp != batch.BaseTimestamp() && contents.MinTimestamp != record.NoTimestamp &&
		contents.MinTimestamp < r.manager.clock.Now().UnixMilli()-cfg.TimestampBeforeMax.Milliseconds() && !r.log.IsRetry(batch):
		refusal = wire.Errorf(kerr.InvalidTimestamp, "timestamp %d is older than message.timestamp.before.max.ms allows", contents.MinTimestamp)
	case contents.MaxTimestamp == batch.MaxTimestamp() && !batch.IsLogAppendTime():
		return nil
	}
	// Verify the checksum before rejecting or modifying the batch. A batch that was corrupted in transit needs a
	// retriable error, and recomputing its checksum would hide the damage.
	if batch.ValidateChecksum() != nil {
		return kerr.CorruptMessage
	}
	if refusal == nil {
		batch.SetCreateTime(contents.MaxTimestamp) // like Kafka, because some clients do not set it
	}
	return refusal
}

// checkStartsAtZero returns an error if a batch has overtaken the first batch of its version 2 transaction (KAFKA-18202).
//
// The log lets an unknown producer start with any sequence number, because the producer's state may have expired. But such a
// transaction starts at 0, and the log never forgets a producer with an open transaction.
func (r *Replica) checkStartsAtZero(batch record.Batch) error {
	if batch.BaseSequence() <= 0 || r.log.TransactionState(batch.ProducerID(), batch.ProducerEpoch()).Known {
		return nil
	}
	if err := batch.ValidateChecksum(); err != nil {
		return err // corruption may explain the sequence number, so return this retriable error instead
	}
	return storage.ErrOutOfOrderSequence
}
