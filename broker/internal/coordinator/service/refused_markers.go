package service

import (
	"slices"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

// refused handles a marker that a partition has refused because it knows a newer epoch of the producer or the coordinator.
//
// Usually this coordinator has been replaced, and will soon learn that. But `__transaction_state` can also be older than the
// partition, for example after backups were restored. The refusal doesn't show that the transaction has ended, so the coordinator
// asks the partition's leader. It keeps sending the marker unless the producer has no open transaction there.
func (w *markerWork) refused(leader int32, tp metadata.TopicPartition, refusal *kerr.Error) {
	w.mu.Lock()
	w.waiting++ // the round also waits for the leader's answer
	w.pause = refusedMarkerPause
	w.mu.Unlock()
	decide := func(ended bool) {
		if ended {
			w.warning(tp, refusal).Msg("a partition has refused a transaction's marker, but the producer has no open transaction there. " +
				"Skipping the partition. If the cluster has lost records, check whether the transaction had the same outcome in this partition")
			w.finish(tp)
		} else {
			w.warnOnce(tp, refusal)
		}
		w.answered()
	}
	w.cfg.Go(func() { // on a new goroutine, because the caller may hold the partition's lock
		if leader == w.cfg.NodeID {
			decide(w.hasEndedLocally(tp))
		} else {
			w.askWhetherEnded(leader, tp, decide)
		}
	})
}

// hasEndedLocally reports whether this broker's replica shows that the producer has no open transaction.
func (w *markerWork) hasEndedLocally(tp metadata.TopicPartition) bool {
	r, err := w.replica(tp.Topic, tp.Partition)
	if err != nil {
		return false
	}
	producers, err := r.Producers()
	return err == nil && slices.ContainsFunc(producers, func(p storage.Producer) bool {
		return p.ID == w.prepared.ProducerID && p.TxnStartOffset < 0
	})
}

// askWhetherEnded calls done with true if another broker's replica shows that the producer has no open transaction.
func (w *markerWork) askWhetherEnded(node int32, tp metadata.TopicPartition, done func(ended bool)) {
	r := kmsg.NewPtrDescribeProducersRequest()
	r.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: tp.Topic, Partitions: []int32{tp.Partition}}}
	w.cfg.Ask(node, r, func(response kmsg.Response, err error) {
		done(err == nil && listsAsIdle(response.(*kmsg.DescribeProducersResponse), w.prepared.ProducerID))
	})
}

// listsAsIdle reports whether a response about one partition lists the producer without an open transaction.
func listsAsIdle(response *kmsg.DescribeProducersResponse, producerID int64) bool {
	for _, topic := range response.Topics {
		for _, partition := range topic.Partitions {
			for _, p := range partition.ActiveProducers {
				if p.ProducerID == producerID {
					return p.CurrentTxnStartOffset < 0
				}
			}
		}
	}
	return false
}

func (w *markerWork) warnOnce(tp metadata.TopicPartition, refusal *kerr.Error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if slices.Contains(w.warned, tp) {
		return
	}
	w.warned = append(w.warned, tp)
	w.warning(tp, refusal).
		Msg("a partition refuses a transaction's marker, because it knows a newer epoch. Trying again. " +
			"If `leat txn describe` keeps showing PrepareCommit or PrepareAbort, see \"Transactions\" in docs/operations/brokers.md")
}

// warning starts a log entry about a refused marker.
func (w *markerWork) warning(tp metadata.TopicPartition, refusal *kerr.Error) *zerolog.Event {
	return w.cfg.Logger.Warn().Err(refusal).Str("topic", tp.Topic).Int32("partition", tp.Partition).
		Str("transactional_id", w.prepared.TransactionalID).Int64("producer_id", w.prepared.ProducerID).Bool("commit", w.prepared.Commit)
}
