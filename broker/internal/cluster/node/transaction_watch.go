package node

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator/txn"
	"github.com/leatlog/leat/broker/internal/log/replica"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/broker/internal/scheduling"
	"github.com/leatlog/leat/internal/kafka/metadata"
)

const (
	// A transaction is stuck once no coordinator has confirmed it in stuckChecks checks in a row.
	stuckChecks = 4
	// The checks follow transaction.max.timeout.ms, within these bounds. With the default, that makes 40 to 50 seconds.
	minCheckInterval, maxCheckInterval = 100 * time.Millisecond, 10 * time.Second
)

// TransactionWatch finds the stuck transactions in the partitions that this node leads.
//
// Age alone can't tell, because a producer may keep a transaction open for 15 minutes. So if a transaction blocks a
// partition for two checks in a row, the watch asks the coordinators about it (KIP-664). The transaction is fine while
// a coordinator confirms that it is ongoing, includes that partition, and is within its timeout.
//
// Every way of getting stuck ends those confirmations: no coordinator knows the transaction, its coordinator is
// unavailable, or the coordinator has decided but can't write the marker.
type TransactionWatch struct {
	node *Node
	// blocked holds the result of the last check. A stored map never changes.
	blocked atomic.Pointer[blockages]
}

type blockages = map[*replica.Replica]blockage

// blockage is a transaction that holds a partition's last stable offset in place.
type blockage struct {
	offset int64
	// unconfirmed counts the checks since the transaction was first seen or last confirmed.
	unconfirmed int
}

// Run checks the partitions regularly. It returns when the node stops.
func (w *TransactionWatch) Run() {
	n := w.node
	interval := min(max(n.cfg.Transactions.MaxTimeout/stuckChecks, minCheckInterval), maxCheckInterval)
	for n.cfg.Sleep(interval) {
		if n.Disk.Hung() == nil { // the hung write may be holding a log's lock
			w.blocked.Store(new(w.check()))
		}
	}
}

// last returns what the last check found in a replica, if the same transaction is still blocking it.
func (w *TransactionWatch) last(r *replica.Replica) (b blockage, unchanged bool) {
	checked := w.blocked.Load()
	if checked == nil {
		return b, false
	}
	b, wasBlocked := (*checked)[r]
	offset, isBlocked := r.BlockedAt()
	return b, wasBlocked && isBlocked && offset == b.offset
}

// isStuck reports whether a stuck transaction is blocking a replica that this node leads.
func (w *TransactionWatch) isStuck(r *replica.Replica) bool {
	b, unchanged := w.last(r)
	return unchanged && b.unconfirmed >= stuckChecks && r.Role() == replica.Leader
}

// membership says that a producer's open transaction includes a partition.
type membership struct {
	producer  int64
	partition metadata.TopicPartition
}

func (w *TransactionWatch) check() blockages {
	found := blockages{}
	doubted := map[membership]*replica.Replica{}
	w.node.Replicas.Each(func(r *replica.Replica) {
		if r.Failure() != nil || r.Role() != replica.Leader {
			return
		}
		if b, unchanged := w.last(r); unchanged {
			b.unconfirmed++
			found[r] = b
			if producer, ok := oldestTransaction(r); ok {
				doubted[membership{producer, metadata.TopicPartition{Topic: r.Topic(), Partition: r.Index()}}] = r
			}
		} else if offset, blocked := r.BlockedAt(); blocked {
			found[r] = blockage{offset: offset}
		}
	})
	if len(doubted) == 0 {
		return found
	}
	producers := map[int64]bool{}
	for m := range doubted {
		producers[m.producer] = true
	}
	for _, coordinator := range w.coordinators() {
		for _, m := range w.confirmedBy(coordinator, slices.Sorted(maps.Keys(producers))) {
			if r := doubted[m]; r != nil {
				found[r] = blockage{offset: found[r].offset}
			}
		}
	}
	return found
}

// oldestTransaction returns the producer whose open transaction began first.
func oldestTransaction(r *replica.Replica) (producer int64, ok bool) {
	producers, _ := r.Producers() // a replica that can't tell has nothing to confirm
	var oldest storage.Producer
	for _, p := range producers {
		if p.TxnStartOffset >= 0 && (!ok || p.TxnStartOffset < oldest.TxnStartOffset) {
			oldest, ok = p, true
		}
	}
	return oldest.ID, ok
}

// coordinators returns the live brokers that coordinate transactions.
func (w *TransactionWatch) coordinators() (brokers []int32) {
	image := w.node.Log.Published()
	topic, exists := image.Topic(metadata.TransactionsTopic)
	if !exists {
		return nil
	}
	for _, p := range topic.Partitions {
		if image.Alive(p.Leader) && !slices.Contains(brokers, p.Leader) {
			brokers = append(brokers, p.Leader)
		}
	}
	return brokers
}

// confirmedBy returns the partitions of the producers' ongoing transactions, as far as one coordinator knows them. A
// coordinator that doesn't answer confirms nothing.
func (w *TransactionWatch) confirmedBy(coordinator int32, producers []int64) (confirmed []membership) {
	n := w.node
	list := kmsg.NewPtrListTransactionsRequest()
	list.StateFilters = []string{txn.Ongoing.String()}
	list.ProducerIDFilters = producers
	listed, ok := askCoordinator(n, coordinator, list, n.Coordinators.Transactions.ListTransactions)
	if !ok || len(listed.TransactionStates) == 0 {
		return nil
	}
	describe := kmsg.NewPtrDescribeTransactionsRequest()
	for _, t := range listed.TransactionStates {
		describe.TransactionalIDs = append(describe.TransactionalIDs, t.TransactionalID)
	}
	described, ok := askCoordinator(n, coordinator, describe, n.Coordinators.Transactions.DescribeTransactions)
	if !ok {
		return nil
	}
	for _, t := range described.TransactionStates {
		if n.cfg.Now().UnixMilli() > t.StartTimestamp+int64(t.TimeoutMillis) {
			continue // the coordinator should have aborted it
		}
		for p := range metadata.Flatten(t.Topics) {
			confirmed = append(confirmed, membership{t.ProducerID, p})
		}
	}
	return confirmed
}

// askCoordinator sends a request to a broker. If that broker is this node, it calls answerLocally instead.
func askCoordinator[Q kmsg.Request, R kmsg.Response](n *Node, broker int32, request Q, answerLocally func(Q, func(R))) (response R, ok bool) {
	if broker == n.ID {
		return scheduling.Await(&n.cfg.Runtime, func(done func(R)) { answerLocally(request, done) })
	}
	answer, err := n.cfg.Network.Ask(broker, request, attemptTimeout)
	if err != nil {
		return response, false
	}
	return answer.(R), true
}
