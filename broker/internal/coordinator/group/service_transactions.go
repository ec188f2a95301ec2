package group

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
)

// implicitAddVersion is the first version of TxnOffsetCommit for which the broker adds the
// partition of `__consumer_offsets` to the transaction (KIP-890). Older clients send
// AddOffsetsToTxn.
const implicitAddVersion = 5

// abortableVersion is the first version of TxnOffsetCommit whose clients know the error
// TRANSACTION_ABORTABLE.
const abortableVersion = 4

// groupErrorsVersion is the first version of TxnOffsetCommit whose clients know GROUP_ID_NOT_FOUND and
// STALE_MEMBER_EPOCH. Older ones get ILLEGAL_GENERATION for both.
const groupErrorsVersion = 6

// Enlist asks the transaction coordinator whether a partition of the offsets topic is part of a transaction. If add is
// set, the coordinator adds the partition.
type Enlist = func(partition int32, add bool, done func(*kerr.Error))

// TxnOffsetCommit handles a TxnOffsetCommit request. It ignores r.Topics in favor of topics, which the caller has
// filtered down to topics that exist. The offsets take effect when the transaction commits (see
// [coordinator.Runtime.CompleteTransaction]). respond receives the partitions' error codes in request order.
func (s *Service) TxnOffsetCommit(r *kmsg.TxnOffsetCommitRequest, topics []kmsg.OffsetCommitRequestTopic, enlist Enlist, respond func(codes []int16)) {
	commit := &CommitRequest{GroupID: r.Group, MemberID: r.MemberID, InstanceID: r.InstanceID, Generation: r.Generation, RetentionMillis: -1}
	commit.add(topics, r.Version >= 2)
	answer := func(err *kerr.Error, errs []*kerr.Error) {
		switch {
		case err == kerr.NetworkException && r.Version >= 2:
			err = kerr.CoordinatorLoadInProgress // clients retry after this error
		case err == kerr.NetworkException, err == kerr.CoordinatorLoadInProgress && r.Version < 2:
			err = kerr.CoordinatorNotAvailable // producers before 2.0 don't handle COORDINATOR_LOAD_IN_PROGRESS
		case err == kerr.TransactionAbortable && r.Version < abortableVersion:
			err = kerr.InvalidTxnState
		case (err == kerr.GroupIDNotFound || err == kerr.StaleMemberEpoch) && r.Version < groupErrorsVersion:
			err = kerr.IllegalGeneration
		}
		respond(codes(len(commit.Offsets), err, errs))
	}
	if r.Group == "" {
		answer(kerr.InvalidGroupID, nil)
		return
	}
	partition, err := s.shards.Home(r.Group)
	if err != nil {
		answer(err, nil)
		return
	}
	s.verify(partition, r, enlist, verifyTries, func(ended uint32, err *kerr.Error) {
		if err == nil {
			commit.Transaction = &coordinator.Transaction{ProducerID: r.ProducerID, Epoch: r.ProducerEpoch, Ended: ended}
			err = s.shards.On(partition, func(shard *Shard, now time.Time) coordinator.Result { return shard.Commit(commit, now, answer) })
		}
		if err != nil {
			answer(err, nil)
		}
	})
}

// verifyTries limits how often the transaction coordinator is asked about one request.
const verifyTries = 3

// verify makes sure that a partition is part of the request's transaction. done receives the number of the producer's
// transactions that had ended there beforehand, and the append will fail if that number has changed.
//
// A quick producer sends its offsets before its previous transaction's marker has arrived, so the number changes while
// we wait for the answer. We then ask again, because a refusal would make the client back off for about 250 ms.
func (s *Service) verify(partition int32, r *kmsg.TxnOffsetCommitRequest, enlist Enlist, tries int, done func(uint32, *kerr.Error)) {
	open, ended, err := s.shards.TransactionState(partition, r.ProducerID, r.ProducerEpoch)
	if err != nil {
		done(0, err)
		return
	}
	if open {
		done(ended, nil)
		return
	}
	enlist(partition, r.Version >= implicitAddVersion, func(refusal *kerr.Error) {
		if refusal == nil && tries > 1 {
			_, endedNow, err := s.shards.TransactionState(partition, r.ProducerID, r.ProducerEpoch)
			if err == nil && endedNow != ended {
				s.verify(partition, r, enlist, tries-1, done)
				return
			}
		}
		done(ended, refusal)
	})
}
