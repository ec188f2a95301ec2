package txn

import (
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/wire"
	"github.com/leatlog/leat/internal/mutant"
)

// Answer has the producer id and epoch of a transactional id. With an error, both are -1.
type Answer struct {
	// Err is nil, an error code for the client, or errNeedsID.
	Err        *kerr.Error
	ProducerID int64
	Epoch      int16
}

// failure returns the answer with an error.
func failure(err *kerr.Error) Answer { return Answer{Err: err, ProducerID: -1, Epoch: -1} }

// errNeedsID says that the request must be repeated with a new producer id.
var errNeedsID = &kerr.Error{Message: "NEEDS_PRODUCER_ID", Code: -2, Description: "a producer id must be allocated first"}

// InitProducerID returns the producer id of a transactional id with a new epoch, which fences
// earlier producers. If a transaction is open, it first aborts it. Until that is done, the answer
// is CONCURRENT_TRANSACTIONS. fresh is an unused producer id, or -1 if none was allocated yet.
func (s *Shard) InitProducerID(r *kmsg.InitProducerIDRequest, client wire.Client, fresh int64, now time.Time, answer func(Answer)) coordinator.Result {
	refuse := func(err *kerr.Error) coordinator.Result {
		return say(func(err *kerr.Error) { answer(failure(err)) }, err)
	}
	timeout := time.Duration(r.TransactionTimeoutMillis) * time.Millisecond
	if timeout <= 0 || timeout > s.cfg.MaxTimeout {
		return refuse(kerr.InvalidTransactionTimeout)
	}
	t := s.ids[*r.TransactionalID]
	switch {
	case s.predatesRecovery(r.ProducerID):
		return refuse(kerr.ProducerFenced)
	case t == nil && fresh < 0:
		return refuse(errNeedsID)
	case t == nil:
		tombstones, ok := s.makeRoom(client, *r.TransactionalID)
		if !ok {
			return refuse(kerr.CoordinatorLoadInProgress) // the client tries again, until one of its transactions has ended
		}
		result := s.give(transaction{id: *r.TransactionalID, producerID: fresh, epoch: s.cfg.FirstEpoch, previousID: -1, nextID: -1, timeout: timeout,
			state: Empty, started: -1, updated: now.UnixMilli(), client: client}, answer)
		result.Records = append(tombstones, result.Records...)
		result.Several = true
		return result
	case r.ProducerID >= 0 && !t.belongsTo(r.ProducerID, r.ProducerEpoch):
		return refuse(kerr.ProducerFenced)
	case t.state.preparing():
		return refuse(kerr.ConcurrentTransactions)
	case t.state == Ongoing:
		outcome := keepsOwner
		if r.ProducerID < 0 {
			outcome = changesOwner
		}
		return s.fence(t, outcome, now, func(err *kerr.Error) {
			if err == nil {
				err = kerr.ConcurrentTransactions
			}
			answer(failure(err))
		})
	}
	next := t.with(Empty, now)
	next.timeout = timeout
	next.started = -1
	next.partitions = nil
	next.nextID = -1
	next.resumable = r.ProducerID >= 0
	switch {
	case t.resumes(r.ProducerID, r.ProducerEpoch) && !t.inFencingEpoch():
		// The producer gets the epoch that it has missed.
	case !t.nextEpochNeedsNewID() && !s.predatesRecovery(t.producerID):
		next.raiseEpoch()
	case fresh < 0:
		return refuse(errNeedsID)
	default:
		next.replaceID(fresh)
	}
	return s.give(next, answer)
}

// belongsTo reports whether a producer owns the transactional id. Any other producer has been fenced, and must not abort
// its successor's transaction.
func (t *transaction) belongsTo(producerID int64, epoch int16) bool {
	isCurrent := producerID == t.producerID && epoch == t.epoch
	return isCurrent || t.resumes(producerID, epoch) || t.movesTo(producerID)
}

// resumes reports whether a producer owns the transactional id, but has missed the last change of its epoch.
func (t *transaction) resumes(producerID int64, epoch int16) bool {
	return t.resumable && t.follows(producerID, epoch)
}

func (s *Shard) give(t transaction, answer func(Answer)) coordinator.Result {
	return record(t, func(err *kerr.Error) {
		if err != nil {
			answer(failure(err))
			return
		}
		answer(Answer{ProducerID: t.producerID, Epoch: t.epoch})
	})
}

// owner returns the transactional id of a producer, after checking its epoch.
func (s *Shard) owner(id string, producerID int64, epoch int16) (*transaction, *kerr.Error) {
	t := s.ids[id]
	switch {
	case s.predatesRecovery(producerID):
		return nil, kerr.ProducerFenced
	case t.movesTo(producerID):
		return nil, kerr.ConcurrentTransactions
	case t == nil || t.producerID != producerID:
		return nil, kerr.InvalidProducerIDMapping
	case t.epoch != epoch && !mutant.Is(mutant.ZombieProducerAccepted):
		return nil, kerr.ProducerFenced
	case t.inFencingEpoch():
		return nil, kerr.ProducerFenced
	case t.state.preparing():
		return nil, kerr.ConcurrentTransactions
	}
	return t, nil
}

// Partitions are partitions of a transaction.
type Partitions = kmsg.AddPartitionsToTxnRequestTransaction

// AddPartitions adds partitions to a transaction. The first one begins it. byBroker reports that a
// broker adds them when it receives records, which the second version of the protocol allows.
func (s *Shard) AddPartitions(r *Partitions, byBroker bool, now time.Time, answer func(*kerr.Error)) coordinator.Result {
	t, err := s.owner(r.TransactionalID, r.ProducerID, r.ProducerEpoch)
	if err != nil {
		return say(answer, err)
	}
	// A coordinator must write a record for each transaction before a partition joins, even if it has taken over an open
	// transaction that already lists the partition. listing.go explains why.
	needsFirstRecord := !t.knowsMembers()
	unlisted := t.join(r)
	if t.state == Ongoing && len(unlisted) == 0 && !needsFirstRecord {
		return say(answer, nil)
	}
	stored := func(err *kerr.Error) {
		if err != nil && needsFirstRecord {
			t.joined = nil // this coordinator still has to write its first record
		}
		answer(err)
	}
	next := t.with(Ongoing, now)
	next.resumable = false // the producer has shown that it knows its epoch
	if t.state != Ongoing {
		next.started = now.UnixMilli()
	}
	if byBroker {
		next.version = V2
		next.partitions = s.listAhead(t, unlisted)
		if result := record(next, stored); len(result.Records[0].Value) <= maxListedAhead {
			t.entries += len(next.partitions)
			return result
		}
	} else {
		next.version = V1
	}
	next.partitions = unlisted
	maps.Copy(next.partitions, t.members())
	return record(next, stored)
}

// VerifyPartitions checks for each partition whether it is part of the open transaction: the result
// is nil or TRANSACTION_ABORTABLE. err applies to all partitions.
func (s *Shard) VerifyPartitions(r *Partitions, answer func(err *kerr.Error, each []*kerr.Error)) coordinator.Result {
	t, err := s.owner(r.TransactionalID, r.ProducerID, r.ProducerEpoch)
	var each []*kerr.Error
	for _, topic := range r.Topics {
		for _, p := range topic.Partitions {
			var missing *kerr.Error
			if err == nil && !t.includes(topic.Topic, p) {
				missing = kerr.TransactionAbortable
			}
			each = append(each, missing)
		}
	}
	return say(func(err *kerr.Error) { answer(err, each) }, err)
}
