package service

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator/txn"
	"github.com/leatlog/leat/broker/internal/handler"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

const (
	// markerPause is the delay before failed markers are retried.
	markerPause = 20 * time.Millisecond
	// refusedMarkerPause is the longer retry delay used after a partition has rejected a marker's epoch, a condition that
	// can persist.
	refusedMarkerPause = time.Second
	// completePause is the delay between attempts to record that a transaction is complete.
	completePause = 20 * time.Millisecond
)

// prepared starts writing a transaction's markers, and retries until every partition has one or this broker stops
// being the coordinator. The next coordinator will start over, which is safe because duplicate markers have no
// effect. If a reloaded shard reports a transaction whose markers are already being written, the call is ignored.
func (t *Transactions) prepared(partition int32, p txn.Prepared) {
	w := &markerWork{Transactions: t, shard: partition, prepared: p, pause: markerPause, left: map[metadata.TopicPartition]bool{}}
	for _, tp := range p.Partitions {
		w.left[tp] = true
	}
	if t.register(w) {
		t.cfg.Go(w.round) // on a new goroutine, because the caller holds the shard's lock
	}
}

// register makes w the current work of its transactional id, and sets its coordinator epoch. It returns false if this
// broker is not the coordinator, or is already writing the same markers.
func (t *Transactions) register(w *markerWork) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	epoch, isCoordinator := t.epochs[w.shard]
	running := t.ending[w.prepared.TransactionalID]
	isDuplicate := running != nil && running.epoch == epoch && running.prepared.Decided == w.prepared.Decided
	if !isCoordinator || isDuplicate {
		return false
	}
	w.epoch = epoch
	t.ending[w.prepared.TransactionalID] = w
	return true
}

// markerWork writes the markers of one transaction.
type markerWork struct {
	*Transactions
	shard, epoch int32
	prepared     txn.Prepared

	mu      sync.Mutex
	left    map[metadata.TopicPartition]bool
	waiting int                       // number of responses that the round waits for
	pause   time.Duration             // between two rounds
	warned  []metadata.TopicPartition // partitions whose refusal has been logged
}

// current reports whether w should keep going. It returns false if the coordinator epoch has changed, or if a later
// transaction with the same transactional ID has superseded w.
func (w *markerWork) current() bool {
	t := w.Transactions
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ending[w.prepared.TransactionalID] != w {
		return false
	}
	if epoch, ok := t.epochs[w.shard]; !ok || epoch != w.epoch {
		delete(t.ending, w.prepared.TransactionalID)
		return false
	}
	return true
}

// over unregisters w once it has finished.
func (w *markerWork) over() {
	t := w.Transactions
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ending[w.prepared.TransactionalID] == w {
		delete(t.ending, w.prepared.TransactionalID)
	}
}

// round tries all remaining partitions once. The last response starts the next step.
func (w *markerWork) round() {
	if !w.current() {
		return
	}
	byNode := w.byLeader()
	w.mu.Lock()
	w.waiting = 1 // this extra count keeps the round open until all requests have been sent
	for node, partitions := range byNode {
		if node == w.cfg.NodeID {
			w.waiting += len(partitions)
		} else {
			w.waiting++
		}
	}
	w.mu.Unlock()
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		if node != w.cfg.NodeID {
			w.send(node, byNode[node])
			continue
		}
		for _, tp := range byNode[node] {
			w.WriteMarker(tp.Topic, tp.Partition, w.marker(), func(err *kerr.Error) {
				w.handleResult(node, tp, err)
				w.answered()
			})
		}
	}
	w.answered()
}

// answered counts a response. The next step runs on another goroutine, because the caller may hold
// the lock of a partition.
func (w *markerWork) answered() {
	w.mu.Lock()
	w.waiting--
	over := w.waiting == 0
	left := len(w.left)
	pause := w.pause
	w.mu.Unlock()
	switch {
	case !over:
	case left == 0:
		w.cfg.Go(w.complete)
	default:
		w.cfg.AfterFunc(pause, w.round)
	}
}

// complete records that all markers have been written. It retries while the shard is loading.
func (w *markerWork) complete() {
	if !w.current() {
		return
	}
	w.Complete(w.shard, &w.prepared, func(err *kerr.Error) {
		if err != nil {
			w.cfg.AfterFunc(completePause, w.complete)
			return
		}
		w.over()
	})
}

// byLeader returns the remaining partitions by leader, sorted.
func (w *markerWork) byLeader() map[int32][]metadata.TopicPartition {
	w.mu.Lock()
	defer w.mu.Unlock()
	image := w.cfg.Image()
	byNode := map[int32][]metadata.TopicPartition{}
	for _, tp := range w.prepared.Partitions {
		if !w.left[tp] {
			continue
		}
		topic, _ := image.Topic(tp.Topic)
		switch p := topic.Partition(tp.Partition); {
		case p == nil:
			delete(w.left, tp) // the partition was deleted
		case p.Leader >= 0:
			byNode[p.Leader] = append(byNode[p.Leader], tp)
		}
	}
	return byNode
}

func (w *markerWork) marker() handler.Marker {
	return handler.Marker{ProducerID: w.prepared.ProducerID, Epoch: w.prepared.Epoch, Commit: w.prepared.Commit, CoordinatorEpoch: w.epoch, Raised: w.prepared.Raised}
}

// send asks another node to write markers to the partitions that it leads.
func (w *markerWork) send(node int32, partitions []metadata.TopicPartition) {
	m := kmsg.NewWriteTxnMarkersRequestMarker()
	m.ProducerID = w.prepared.ProducerID
	m.ProducerEpoch = w.prepared.Epoch
	m.Committed = w.prepared.Commit
	m.CoordinatorEpoch = w.epoch
	if w.prepared.Raised {
		m.TransactionVersion = int8(txn.V2)
	}
	m.Topics = metadata.ByTopic[kmsg.WriteTxnMarkersRequestMarkerTopic](partitions)
	r := kmsg.NewPtrWriteTxnMarkersRequest()
	r.Markers = []kmsg.WriteTxnMarkersRequestMarker{m}
	w.cfg.Ask(node, r, func(response kmsg.Response, err error) {
		defer w.answered()
		if err != nil {
			return // the next round tries again
		}
		for _, m := range response.(*kmsg.WriteTxnMarkersResponse).Markers {
			for _, topic := range m.Topics {
				for _, p := range topic.Partitions {
					tp := metadata.TopicPartition{Topic: topic.Topic, Partition: p.Partition}
					w.handleResult(node, tp, kerr.TypedErrorForCode(p.ErrorCode))
				}
			}
		}
	})
}

// finish notes that the transaction has ended in a partition.
func (w *markerWork) finish(tp metadata.TopicPartition) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.left, tp)
}

// handleResult handles a leader's answer to a marker. The marker counts as written only if err is nil.
func (w *markerWork) handleResult(leader int32, tp metadata.TopicPartition, err *kerr.Error) {
	switch err {
	case nil:
		w.finish(tp)
	case kerr.InvalidProducerEpoch, kerr.TransactionCoordinatorFenced:
		w.refused(leader, tp, err)
	default:
		w.cfg.Logger.Debug().Err(err).Str("topic", tp.Topic).Int32("partition", tp.Partition).Str("transactional_id", w.prepared.TransactionalID).
			Msg("cannot write the markers of a transaction. Trying again")
	}
}
