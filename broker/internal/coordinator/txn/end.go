package txn

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
)

// endV2Since is the first EndTxn version that uses protocol V2.
const endV2Since = 5

// End handles EndTxn. It responds once the outcome is durable, without waiting for the markers. In V2, the response
// contains the producer ID and epoch for the next transaction. fresh is an unused producer ID, or -1 if none has been
// allocated yet.
func (s *Shard) End(r *kmsg.EndTxnRequest, fresh int64, now time.Time, answer func(Answer)) coordinator.Result {
	if s.predatesRecovery(r.ProducerID) {
		return refuse(answer, kerr.ProducerFenced)
	}
	t := s.ids[r.TransactionalID]
	check := s.checkEndV1
	if r.Version >= endV2Since {
		check = s.checkEndV2
	}
	endsNow, err := check(t, r)
	if endsNow {
		return s.decide(t, r, fresh, now, answer)
	}
	if err == nil && r.Version >= endV2Since && t.inFencingEpoch() {
		return s.continueWithNewID(t, fresh, now, answer)
	}
	return say(t.answering(answer), err)
}

// continueWithNewID gives a new producer ID to a producer whose transaction the coordinator aborted in the last
// usable epoch. The producer will use the response for its next transaction, so the response must not contain the
// abort's epoch, which is reserved for markers (KAFKA-20090).
func (s *Shard) continueWithNewID(t *transaction, fresh int64, now time.Time, answer func(Answer)) coordinator.Result {
	if fresh < 0 {
		return refuse(answer, errNeedsID)
	}
	next := t.with(t.state, now)
	next.replaceID(fresh)
	return record(next, next.answering(answer))
}

// checkEndV1 reports whether a V1 EndTxn request should end the transaction now. If not, answer is the error to
// respond with, or nil if the transaction has already ended with the requested outcome.
func (s *Shard) checkEndV1(t *transaction, r *kmsg.EndTxnRequest) (endsNow bool, answer *kerr.Error) {
	switch {
	case t == nil || t.producerID != r.ProducerID:
		return false, kerr.InvalidProducerIDMapping
	case t.epoch != r.ProducerEpoch:
		return false, kerr.ProducerFenced
	case t.state.preparing():
		return false, kerr.ConcurrentTransactions
	case t.state == Ongoing:
		return true, nil
	}
	return false, t.repeated(r.Commit)
}

// repeated checks an EndTxn request for a transaction that has already ended. It returns nil if the outcomes match.
func (t *transaction) repeated(commit bool) *kerr.Error {
	sameOutcome := (t.state == CompleteCommit && commit) || (t.state == CompleteAbort && !commit)
	if sameOutcome {
		return nil
	}
	return kerr.InvalidTxnState
}

// checkEndV2 reports whether a V2 EndTxn request should end the transaction now. If not, answer is the error to
// respond with, or nil if the transaction has already ended with the requested outcome.
//
// In V2, ending a transaction bumps the epoch, so a retry carries the previous epoch. A client may also abort a
// transaction that has no partitions, because it can't know whether a broker has added any. Such an abort carries the
// current epoch.
func (s *Shard) checkEndV2(t *transaction, r *kmsg.EndTxnRequest) (endsNow bool, answer *kerr.Error) {
	if t == nil {
		return false, kerr.InvalidProducerIDMapping
	}
	isPrevious := t.follows(r.ProducerID, r.ProducerEpoch)
	if t.producerID != r.ProducerID && !isPrevious && !t.movesTo(r.ProducerID) {
		return false, kerr.InvalidProducerIDMapping
	}
	if t.state.preparing() {
		// The client must retry until the markers are written. Check this before the epoch, so that a producer that is
		// already aborting its next transaction isn't fenced.
		return false, kerr.ConcurrentTransactions
	}
	complete := t.state == CompleteCommit || t.state == CompleteAbort
	hasEnded := isPrevious && complete && t.version >= V2
	switch {
	case hasEnded && r.Commit && t.state == CompleteAbort:
		// The producer wants to commit, but the coordinator has already aborted. Return PRODUCER_FENCED, because applications
		// recover from that error but not from INVALID_TXN_STATE (KAFKA-20785).
		return false, kerr.ProducerFenced
	case hasEnded && t.state == CompleteAbort && !t.resumable:
		// A successor has aborted the transaction, so this producer must not learn the new epoch.
		return false, kerr.ProducerFenced
	case hasEnded:
		return false, t.repeated(r.Commit)
	case t.epoch != r.ProducerEpoch:
		return false, kerr.ProducerFenced
	case t.state == Ongoing, !r.Commit:
		return true, nil
	}
	return false, kerr.InvalidTxnState
}

// decide writes the Prepare record that fixes the transaction's outcome.
func (s *Shard) decide(t *transaction, r *kmsg.EndTxnRequest, fresh int64, now time.Time, answer func(Answer)) coordinator.Result {
	state := PrepareAbort
	if r.Commit {
		state = PrepareCommit
	}
	next := t.with(state, now)
	next.version = V1
	next.nextID = -1
	next.partitions = t.members()
	if t.state != Ongoing {
		next.started = now.UnixMilli()
		next.partitions = nil
	} else if t.version == V2 {
		t.keepUsual(next.partitions, now)
	}
	a := Answer{ProducerID: t.producerID, Epoch: t.epoch}
	if r.Version >= endV2Since {
		if t.nextEpochNeedsNewID() && fresh < 0 {
			return refuse(answer, errNeedsID)
		}
		next.version = V2
		next.raiseEpoch() // the markers have this epoch, so the producer cannot append anything after them
		a.Epoch = next.epoch
		if t.nextEpochNeedsNewID() {
			next.nextID = fresh
			a.ProducerID = fresh
			a.Epoch = 0
		}
		next.resumable = true
	}
	return s.prepare(next, func(err *kerr.Error) {
		if err != nil {
			a = failure(err)
		}
		answer(a)
	})
}

// Complete records that all of a prepared transaction's markers have been written. Repeated calls have no effect.
// done receives an error if the record couldn't be stored.
func (s *Shard) Complete(p *Prepared, now time.Time, done func(*kerr.Error)) coordinator.Result {
	t := s.ids[p.TransactionalID]
	if t == nil || !t.state.preparing() || t.producerID != p.ProducerID || t.epoch != p.Epoch || t.updated != p.Decided {
		return say(done, nil)
	}
	state := CompleteAbort
	if t.state == PrepareCommit {
		state = CompleteCommit
	}
	next := t.with(state, now)
	next.partitions = nil
	next.nextID = -1
	if t.nextID >= 0 {
		next.replaceID(t.nextID)
	}
	// Delay this record's sync, so that it can be shared with the producer's next transaction instead of holding that
	// transaction up. If a crash loses the record, the next coordinator just writes the markers again.
	result := record(next, done)
	result.Lazy = true
	return result
}
