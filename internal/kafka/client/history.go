package client

import (
	"context"
	"errors"

	"github.com/leatlog/leat/internal/kafka/record"
)

// A broker restored from a backup keeps its topic IDs, and reuses the offsets of lost records for new ones. So a
// reader that resumes from a stored offset must inspect the records to be sure that they are the ones it read before.

// FingerprintAt returns the [record.Fingerprint] of the record at offset, committed or not. It returns 0 if no record
// can be read there, for example because compaction removed it. Damaged batches and missing permissions also yield 0,
// since the caller's next read will report them.
func (c *Client) FingerprintAt(ctx context.Context, p Partition, offset int64) (uint64, error) {
	return c.fingerprintAt(ctx, p, offset, true)
}

// CommittedFingerprintAt is like [Client.FingerprintAt], but returns 0 for an aborted record. If a transaction was
// open when a backup was taken, it is aborted after the restore, even if it originally committed. So if a transaction
// may still be open at offset, this method waits for its outcome.
func (c *Client) CommittedFingerprintAt(ctx context.Context, p Partition, offset int64) (uint64, error) {
	for decided, wait := false, c.endlessPatience(); ; {
		fingerprint, err := c.fingerprintAt(ctx, p, offset, false)
		if err != nil || fingerprint != 0 || decided {
			return fingerprint, err
		}
		stable, err := c.ListOffsets(ctx, []Partition{p}, LatestOffset, true)
		if err != nil {
			return 0, err
		}
		end, err := c.ListOffset(ctx, p, LatestOffset)
		decided = offset < stable[p] || offset >= end
		if err == nil && !decided {
			err = wait.pause(ctx, errors.New("a transaction is open"))
		}
		if err != nil {
			return 0, err
		}
	}
}

func (c *Client) fingerprintAt(ctx context.Context, p Partition, offset int64, uncommitted bool) (fingerprint uint64, err error) {
	topic := c.metadata.topic(p.Topic)
	err = c.patience().retry(ctx, func() error {
		if !topic.Has(p.Partition) {
			topics, err := c.Topics(ctx, p.Topic)
			topic = topics[p.Topic]
			if err != nil || !topic.Has(p.Partition) {
				return err
			}
		}
		_, err := c.Peek(ctx, Peek{Topic: topic, Partition: p.Partition, From: offset, To: offset + 1, Uncommitted: uncommitted}, func(r *record.Record) bool {
			fingerprint = r.Fingerprint()
			return false
		})
		topic = nil // the leader may have changed
		_, damaged := errors.AsType[*UnreadableError](err)
		permanent := err != nil && !passes(err)
		if damaged || errors.Is(err, ErrOffsetOutOfRange) || permanent {
			return nil
		}
		return err
	})
	return fingerprint, err
}

// ID returns the topic ID, or zero if the brokers don't support topic IDs.
func (t *ProducerTopic) ID() [16]byte {
	t.producer.mu.Lock()
	defer t.producer.mu.Unlock()
	return t.partitions[0].id
}
