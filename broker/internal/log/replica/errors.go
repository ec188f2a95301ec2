package replica

import (
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/log/vfs"
	"github.com/leatlog/leat/internal/kafka/record"
)

// refusals lists the append errors that are the producer's fault. They leave the log unchanged.
var refusals = []struct {
	is     error
	answer *kerr.Error
}{
	{storage.ErrOutOfOrderSequence, kerr.OutOfOrderSequenceNumber},
	{storage.ErrInvalidProducerEpoch, kerr.InvalidProducerEpoch},
	{storage.ErrRecordTooLarge, kerr.MessageTooLarge},
	{storage.ErrInvalidTimestamp, kerr.InvalidTimestamp},
	{storage.ErrInvalidTxnState, kerr.InvalidTxnState},
	{storage.ErrCoordinatorFenced, kerr.TransactionCoordinatorFenced},
	{storage.ErrInvalidBatch, kerr.InvalidRecord},
	{record.ErrMagic, kerr.InvalidRecord},
	{record.ErrTooLarge, kerr.MessageTooLarge},
	{record.ErrCodec, kerr.UnsupportedCompressionType},
	{record.ErrCRC, kerr.CorruptMessage},
	{record.ErrTruncated, kerr.CorruptMessage},
	{record.ErrCorrupt, kerr.CorruptMessage},
}

// appendError returns the error code for a failed append. If the disk is full, the log is
// unchanged. Any other failure of the disk fences the replica.
func (r *Replica) appendError(err error) *kerr.Error {
	if errors.Is(err, storage.ErrFenced) || errors.Is(err, storage.ErrDamaged) || errors.Is(err, storage.ErrClosed) {
		r.damaged(err) // check this first, because the error may wrap one of the refusals
		return kerr.KafkaStorageError
	}
	for _, refusal := range refusals {
		if errors.Is(err, refusal.is) {
			return refusal.answer
		}
	}
	if errors.Is(err, vfs.ErrNoSpace) {
		r.manager.diskFull(err)
		r.giveUp()
		return kerr.KafkaStorageError
	}
	r.damaged(err)
	return kerr.KafkaStorageError
}

// giveUpPause is the minimum time between a replica's attempts to resign leadership because of a full disk. It keeps
// leadership from bouncing between brokers when all disks are full.
const giveUpPause = time.Minute

// giveUp asks the controller to move leadership to another replica, at most once per giveUpPause.
func (r *Replica) giveUp() {
	now := r.manager.clock.Now()
	r.step(func(p *Partition, fx *Effects) {
		if now.Sub(r.gaveUp) < giveUpPause {
			return
		}
		p.GiveUp(fx)
		if fx.Proposal != nil {
			r.gaveUp = now
		}
	})
}
