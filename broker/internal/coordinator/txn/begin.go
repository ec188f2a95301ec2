package txn

import (
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// Answer is the result of an InitProducerID or EndTxn request. If Err is set, ProducerID and Epoch are -1.
type Answer struct {
	// Err is nil, an error code for the client, or errNeedsID.
	Err        *kerr.Error
	ProducerID int64
	Epoch      int16
}

func failure(err *kerr.Error) Answer { return Answer{Err: err, ProducerID: -1, Epoch: -1} }

// refuse answers a request with an error.
func refuse(answer func(Answer), err *kerr.Error) coordinator.Result {
	return say(func(err *kerr.Error) { answer(failure(err)) }, err)
}

// answering returns a function that answers with t's producer ID and epoch, unless it gets an error.
func (t *transaction) answering(answer func(Answer)) func(*kerr.Error) {
	return func(err *kerr.Error) {
		if err != nil {
			answer(failure(err))
			return
		}
		answer(Answer{ProducerID: t.producerID, Epoch: t.epoch})
	}
}

// errNeedsID asks the [Service] to allocate a producer ID and retry the request.
var errNeedsID = &kerr.Error{Message: "NEEDS_PRODUCER_ID", Code: -2, Description: "a producer id must be allocated first"}

// InitProducerID responds with a transactional ID's producer ID and a new epoch, which fences earlier producers. An
// open transaction is aborted first, and the response is CONCURRENT_TRANSACTIONS until the abort completes. fresh is
// an unused producer ID, or -1 if none has been allocated yet.
func (s *Shard) InitProducerID(r *kmsg.InitProducerIDRequest, client wire.Client, fresh int64, now time.Time, answer func(Answer)) coordinator.Result {
	timeout := time.Duration(r.TransactionTimeoutMillis) * time.Millisecond
	if timeout <= 0 || timeout > s.cfg.MaxTimeout {
		return refuse(answer, kerr.InvalidTransactionTimeout)
	}
	t := s.ids[*r.TransactionalID]
	switch {
	case s.predatesRecovery(r.ProducerID):
		return refuse(answer, kerr.ProducerFenced)
	case t == nil && fresh < 0:
		return refuse(answer, errNeedsID)
	case t == nil:
		tombstones, ok := s.makeRoom(client, *r.TransactionalID)
		if !ok {
			return refuse(answer, kerr.CoordinatorLoadInProgress) // a retriable error: there will be room once an open transaction ends
		}
		first := transaction{id: *r.TransactionalID, producerID: fresh, epoch: s.cfg.FirstEpoch, previousID: -1, nextID: -1, timeout: timeout,
			state: Empty, started: -1, updated: now.UnixMilli(), client: client}
		result := record(first, first.answering(answer))
		result.Records = append(tombstones, result.Records...)
		result.Several = true
		return result
	case r.ProducerID >= 0 && !t.belongsTo(r.ProducerID, r.ProducerEpoch):
		return refuse(answer, kerr.ProducerFenced)
	case t.state.preparing():
		return refuse(answer, kerr.ConcurrentTransactions)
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
		// The producer missed the last epoch bump, so give it the current epoch.
	case !t.nextEpochNeedsNewID() && !s.predatesRecovery(t.producerID):
		next.raiseEpoch()
	case fresh < 0:
		return refuse(answer, errNeedsID)
	default:
		next.replaceID(fresh)
	}
	return record(next, next.answering(answer))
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

// owner returns a transactional ID's state, or an error unless the given producer ID and epoch currently own it.
func (s *Shard) owner(id string, producerID int64, epoch int16) (*transaction, *kerr.Error) {
	t := s.ids[id]
	switch {
	case s.predatesRecovery(producerID):
		return nil, kerr.ProducerFenced
	case t.movesTo(producerID):
		return nil, kerr.ConcurrentTransactions
	case t == nil || t.producerID != producerID:
		return nil, kerr.InvalidProducerIDMapping
	case t.epoch != epoch:
		return nil, kerr.ProducerFenced
	case t.inFencingEpoch():
		return nil, kerr.ProducerFenced
	case t.state.preparing():
		return nil, kerr.ConcurrentTransactions
	}
	return t, nil
}

// Partitions names a transaction and the partitions to add to it or verify.
type Partitions = kmsg.AddPartitionsToTxnRequestTransaction

// AddPartitions adds partitions to a transaction, beginning the transaction if necessary. byBroker is set if the
// request comes from a partition leader on the producer's behalf, as in protocol V2.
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
			t.joined = nil // the first record wasn't stored, so make the next request write it again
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

// VerifyPartitions checks that partitions belong to the open transaction. Each partition's result is nil or
// TRANSACTION_ABORTABLE. A non-nil err applies to the whole request.
func (s *Shard) VerifyPartitions(r *Partitions, answer func(err *kerr.Error, each []*kerr.Error)) coordinator.Result {
	t, err := s.owner(r.TransactionalID, r.ProducerID, r.ProducerEpoch)
	var each []*kerr.Error
	for p := range metadata.Flatten(r.Topics) {
		var missing *kerr.Error
		if err == nil && !t.includes(p) {
			missing = kerr.TransactionAbortable
		}
		each = append(each, missing)
	}
	return say(func(err *kerr.Error) { answer(err, each) }, err)
}
