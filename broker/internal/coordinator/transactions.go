package coordinator

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/record"
)

// errNotTransactional means that a shard does not support transactions.
var errNotTransactional = errors.New("coordinator: this partition does not support transactions")

type marker struct {
	producerID int64
	epoch      int16
	commit     bool
}

// TransactionState reports whether a producer has an open transaction in a partition at the given epoch. It also
// returns how many of the producer's transactions have ended there, for use in Transaction.Ended. It returns
// NOT_COORDINATOR if this node doesn't lead the partition.
func (r *Runtime) TransactionState(partition int32, producerID int64, epoch int16) (open bool, ended uint32, err *kerr.Error) {
	h := r.host(partition)
	if h == nil {
		return false, 0, kerr.NotCoordinator
	}
	open, ended = h.log.TransactionState(producerID, epoch)
	return open, ended, nil
}

// CompleteTransaction notifies a partition's shard that a marker was appended to its log. Call it before any client
// learns that the transaction has ended. All later events will see the marker.
//
// It never waits for the shard's lock, so the caller may hold that lock. If this node doesn't lead the partition, the
// call does nothing, and the next leader will read the marker from the log.
func (r *Runtime) CompleteTransaction(partition int32, producerID int64, epoch int16, commit bool) {
	h := r.host(partition)
	if h == nil {
		return
	}
	h.markersMu.Lock()
	h.markers = append(h.markers, marker{producerID, epoch, commit})
	h.markersMu.Unlock()
	if h.mu.TryLock() {
		defer h.mu.Unlock()
		if h.loaded && !h.gone { // otherwise loading reads the marker from the log
			h.replayMarkers()
		}
	}
}

func (r *Runtime) host(partition int32) *host {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.hosts[partition]
}

// replayMarkers applies the markers queued by CompleteTransaction. Reapplying a marker that was already read during
// loading is harmless, because the producer can't have begun another transaction since. The caller must hold the lock.
func (h *host) replayMarkers() {
	h.markersMu.Lock()
	markers := h.markers
	h.markers = nil
	h.markersMu.Unlock()
	shard, ok := h.shard.(TransactionalShard)
	for _, m := range markers {
		if ok {
			shard.ReplayMarker(m.producerID, m.epoch, m.commit)
		}
	}
}

// replayControl replays a control batch. The caller holds the lock.
func (h *host) replayControl(batch record.Batch) error {
	commit, ok, err := storage.ParseMarker(batch)
	if err != nil || !ok {
		return err
	}
	if shard, ok := h.shard.(TransactionalShard); ok {
		shard.ReplayMarker(batch.ProducerID(), batch.ProducerEpoch(), commit)
	}
	return nil
}

// replayTransactional replays a batch in a transaction. The caller holds the lock.
func (h *host) replayTransactional(batch record.Batch) error {
	shard, ok := h.shard.(TransactionalShard)
	if !ok {
		return errNotTransactional
	}
	return batch.Iterate(func(r *record.Record) error {
		return shard.ReplayInTransaction(h.charges.record(r), batch.ProducerID(), batch.ProducerEpoch())
	})
}

// appendInTransaction appends a transactional batch and then replays its records. Appending first means that the
// shard's state is untouched if the log rejects a fenced producer.
func (h *host) appendInTransaction(batch []byte, records []Record, transaction *Transaction, o *outcome) error {
	shard, ok := h.shard.(TransactionalShard)
	if !ok {
		return fmt.Errorf("%w: partition %d", errNotTransactional, h.partition)
	}
	if err := h.refusal(); err != nil {
		return err
	}
	h.expect(o)
	if err := h.log.AppendInTransaction(batch, transaction.Ended, func(err error) { h.settle(o, err) }); err != nil {
		h.unexpect(o)
		return err
	}
	for _, r := range records {
		if err := shard.ReplayInTransaction(r, transaction.ProducerID, transaction.Epoch); err != nil {
			o.done = nil // the caller will invoke Done
			return h.cannotReplay(err)
		}
	}
	return nil
}

// unexpect removes the last outcome that was added.
func (h *host) unexpect(o *outcome) {
	h.outcomesMu.Lock()
	defer h.outcomesMu.Unlock()
	if n := len(h.outcomes); n > 0 && h.outcomes[n-1] == o {
		h.outcomes = h.outcomes[:n-1]
	}
}
