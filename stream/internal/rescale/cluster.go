package rescale

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
)

// partitionsOf returns the partitions of a topic from first to before end.
func partitionsOf(topic string, first, end int32) (partitions []client.Partition) {
	for p := first; p < end; p++ {
		partitions = append(partitions, client.Partition{Topic: topic, Partition: p})
	}
	return partitions
}

// ends returns the ends of partitions, in their order. They include the records of open transactions.
func (r *rescale) ends(ctx context.Context, partitions []client.Partition) (ends []int64, err error) {
	found, err := r.Client.ListOffsets(ctx, partitions, client.LatestOffset, false)
	for _, p := range partitions {
		ends = append(ends, found[p])
	}
	return ends, err
}

// toEnd makes eachRecord read up to the present end.
const toEnd = -1

// eachRecord calls each with the committed records of a partition between two offsets. It waits for open transactions.
func (r *rescale) eachRecord(ctx context.Context, p client.Partition, from, to int64, each func(*plan.Record) error) (err error) {
	if to == toEnd {
		if to, err = r.Client.ListOffset(ctx, p, client.LatestOffset); err != nil {
			return err
		}
	}
	if from >= to {
		return nil
	}
	start, err := r.Client.ListOffset(ctx, p, client.EarliestOffset)
	if err != nil {
		return err
	}
	return r.Client.ReadRange(ctx, p, max(from, start), to, true, func(record *plan.Record) error {
		if err := each(record); err != nil || r.out == nil || !r.out.isFullAfter(record) {
			return err
		}
		return r.endTransaction(ctx)
	})
}

const (
	defaultTransactionBytes = 16 << 20
	transactionTimeout      = time.Minute
	abortTimeout            = 2 * time.Second
)

// writer writes the records of a rescale. Its transactions only serve to fence it, so they can end after any record.
type writer struct {
	cfg      *Config
	producer *client.Producer
	// written is set if there are records to commit. bytes counts what was read since the first of them.
	written bool
	bytes   int
}

func newWriter(ctx context.Context, cfg *Config) (*writer, error) {
	producing := client.ProducerConfig{Codec: cfg.Codec, TransactionTimeout: transactionTimeout}
	if cfg.ExactlyOnce {
		producing.TransactionalID = cfg.App + "-rescale"
	}
	producer, err := cfg.Client.NewProducer(ctx, producing)
	return &writer{cfg: cfg, producer: producer}, err
}

// write writes a record with a value, which is nil for a tombstone, to some partitions.
func (w *writer) write(ctx context.Context, topic string, r *plan.Record, value []byte, partitions ...int32) (err error) {
	to := w.producer.Known(topic)
	if to == nil {
		if to, err = w.producer.Topic(ctx, topic); err != nil {
			return err
		}
	}
	w.written = true
	for _, p := range partitions {
		if err := to.Append(p, r.Timestamp, r.Key, value, r.Headers); err != nil {
			return fmt.Errorf("write to topic %q: %w", topic, err)
		}
	}
	return nil
}

// isFullAfter counts a record that was read, and reports whether the transaction should end.
func (w *writer) isFullAfter(r *plan.Record) bool {
	const overhead = 32
	if w.written {
		w.bytes += overhead + len(r.Key) + len(r.Value)
	}
	return w.bytes >= cmp.Or(w.cfg.TransactionBytes, defaultTransactionBytes)
}

func (w *writer) commit(ctx context.Context) error {
	if !w.written {
		return nil
	}
	w.written, w.bytes = false, 0
	err := w.producer.Flush(ctx)
	if err == nil {
		err = w.failpoint()
	}
	if err != nil || !w.producer.InTransaction() {
		return err
	}
	if err := w.producer.EndTransaction(ctx, true); err != nil {
		return err
	}
	return w.failpoint()
}

func (w *writer) failpoint() error {
	if w.cfg.Failpoint == nil {
		return nil
	}
	return w.cfg.Failpoint()
}

// close aborts the open transaction, so that readers need not wait for its timeout.
func (w *writer) close() {
	defer w.producer.Close()
	if w.producer.InTransaction() {
		ctx, cancel := context.WithTimeout(context.Background(), abortTimeout)
		defer cancel()
		_ = w.producer.EndTransaction(ctx, false) // otherwise the next rescale or the cluster does it
	}
}
