package brokersim

import (
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/record"
)

// History is a cluster without nodes, whose committed records are written by hand. A test can use it to show that an
// app's checks notice wrong results.
type History struct{ *Cluster }

// NewHistory returns a history without records.
func NewHistory() History { return History{newCluster(Config{}, newScheduler(1, nil))} }

// Append appends a batch to a partition, and sets the batch's base offset.
func (h History) Append(tp TopicPartition, batch record.Batch) {
	batch.SetBaseOffset(h.CommittedEnd(tp))
	h.checks.committedBatch(1, tp, batch)
}

// EndTransaction appends the marker that commits or aborts a producer's transaction.
func (h History) EndTransaction(tp TopicPartition, producerID int64, commit bool) {
	h.Append(tp, storage.AppendMarker(nil, producerID, 0, commit, 0, 1))
}

// Violations returns the violations that have been reported so far.
func (h History) Violations() []string { return h.errs }
