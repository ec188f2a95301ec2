package service

import (
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/broker/internal/coordinator/txn"
	"github.com/leatlog/leat/broker/internal/handler"
	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// Transactions is the transaction coordinator of a broker.
type Transactions struct {
	*txn.Service
	cfg    Config
	groups *coordinator.Runtime

	mu     sync.Mutex
	closed bool
	epochs map[int32]int32        // leader epochs of the partitions of __transaction_state that this broker leads
	ending map[string]*markerWork // transactions whose markers are being written, by transactional ID
}

var _ handler.Transactions = (*Transactions)(nil)

// lead and resign are called when the leadership of a partition of __transaction_state changes.
func (t *Transactions) lead(partition, epoch int32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.epochs[partition] = epoch
	}
}

func (t *Transactions) resign(partition int32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.epochs, partition)
}

// close stops writing markers.
func (t *Transactions) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	clear(t.epochs)
}

// Enlist implements handler.Transactions.
func (t *Transactions) Enlist(r *txn.Partitions, done func(each []*kerr.Error)) {
	count := 0
	for _, topic := range r.Topics {
		count += len(topic.Partitions)
	}
	answer := func(err *kerr.Error, each []*kerr.Error) {
		if err != nil || each == nil {
			each = slices.Repeat([]*kerr.Error{err}, count)
		}
		done(each)
	}
	// The shard responds with its lock held, so continue on another goroutine.
	later := func(err *kerr.Error, each []*kerr.Error) { t.cfg.Go(func() { answer(err, each) }) }
	switch node := t.coordinator(r.TransactionalID); {
	case node < 0:
		answer(kerr.CoordinatorNotAvailable, nil)
	case node != t.cfg.NodeID:
		request := kmsg.NewPtrAddPartitionsToTxnRequest()
		request.Transactions = []txn.Partitions{*r}
		t.cfg.Ask(node, request, func(response kmsg.Response, err error) {
			if err != nil {
				answer(kerr.NetworkException, nil)
				return
			}
			answer(enlisted(response.(*kmsg.AddPartitionsToTxnResponse), count))
		})
	case r.VerifyOnly:
		t.VerifyPartitions(r, later)
	default:
		t.AddPartitions(r, true, func(err *kerr.Error) { later(err, nil) })
	}
}

// coordinator returns the node that coordinates a transactional ID, or -1 if there is none.
func (t *Transactions) coordinator(id string) int32 {
	topic, ok := t.cfg.Image().Topic(metadata.TransactionsTopic)
	if !ok || len(topic.Partitions) == 0 {
		return -1
	}
	return topic.Partitions[coordinator.PartitionFor(id, int32(len(topic.Partitions)))].Leader
}

// enlisted extracts the top-level error and the per-partition errors from a response. It expects count partitions, in
// request order.
func enlisted(response *kmsg.AddPartitionsToTxnResponse, count int) (err *kerr.Error, each []*kerr.Error) {
	for _, x := range response.Transactions {
		for _, topic := range x.Topics {
			for _, p := range topic.Partitions {
				each = append(each, kerr.TypedErrorForCode(p.ErrorCode))
			}
		}
	}
	if response.ErrorCode == 0 && len(each) != count {
		return kerr.UnknownServerError, nil
	}
	return kerr.TypedErrorForCode(response.ErrorCode), each
}

// replica returns this broker's replica of a partition.
func (t *Transactions) replica(topic string, partition int32) (*replica.Replica, *kerr.Error) {
	known, ok := t.cfg.Image().Topic(topic)
	if !ok {
		return nil, kerr.UnknownTopicOrPartition
	}
	return t.cfg.Replica(known.ID, partition)
}

// WriteMarker implements handler.Transactions.
func (t *Transactions) WriteMarker(topic string, partition int32, m handler.Marker, done func(*kerr.Error)) {
	r, err := t.replica(topic, partition)
	if err != nil {
		done(err)
		return
	}
	batch := storage.AppendMarker(nil, m.ProducerID, m.Epoch, m.Commit, m.CoordinatorEpoch, t.cfg.Now().UnixMilli())
	r.AppendMarker(batch, m.SparesOwnEpoch(), markerSink(func(err *kerr.Error) {
		if err == nil && topic == metadata.OffsetsTopic {
			// This must happen before any client learns that the transaction has ended.
			t.groups.CompleteTransaction(partition, m.ProducerID, m.LastEpoch(), m.Commit)
		}
		done(err)
	}))
}

// markerSink calls a function with the result of a marker.
type markerSink func(*kerr.Error)

// Appended implements partition.AppendSink.
func (done markerSink) Appended(_ int, err *kerr.Error, _, _, _ int64) { done(err) }
