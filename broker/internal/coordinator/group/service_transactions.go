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

// TxnOffsetCommit handles a TxnOffsetCommit request. It commits the offsets in topics, which exist,
// instead of those in r. They become valid when the transaction commits, see
// [Service.CompleteTransaction]. respond gets the error codes of the partitions, in the order of
// the request.
//
// enlist asks the coordinator of the transaction whether it includes a partition of
// `__consumer_offsets`. If add is true, the coordinator first adds the partition. enlist calls done
// with the error or nil.
func (s *Service) TxnOffsetCommit(r *kmsg.TxnOffsetCommitRequest, topics []kmsg.OffsetCommitRequestTopic, enlist func(partition int32, add bool, done func(*kerr.Error)), respond func(codes []int16)) {
	commit := &CommitRequest{GroupID: r.Group, MemberID: r.MemberID, InstanceID: r.InstanceID, Generation: r.Generation, RetentionMillis: -1}
	commit.add(topics, r.Version >= 2)
	answer := func(err *kerr.Error, errs []*kerr.Error) {
		switch {
		case err == kerr.NetworkException && r.Version >= 2:
			err = kerr.CoordinatorLoadInProgress // clients retry after this error
		case err == kerr.NetworkException, err == kerr.CoordinatorLoadInProgress && r.Version < 2:
			err = kerr.CoordinatorNotAvailable // producers before 2.0 do not handle the other error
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
	n := s.partitions()
	if n <= 0 {
		answer(kerr.CoordinatorNotAvailable, nil)
		return
	}
	partition := PartitionFor(r.Group, n)
	open, ended, err := s.runtime.TransactionState(partition, r.ProducerID, r.ProducerEpoch)
	if err != nil {
		answer(kerr.NotCoordinator, nil)
		return
	}
	commit.Transaction = &coordinator.Transaction{ProducerID: r.ProducerID, Epoch: r.ProducerEpoch, Ended: ended}
	enlisted := func(err *kerr.Error) {
		if err == nil {
			err = s.on(partition, func(shard *Shard, now time.Time) coordinator.Result { return shard.Commit(commit, now, answer) })
		}
		if err != nil {
			answer(err, nil)
		}
	}
	if open {
		enlisted(nil) // the append checks this too
		return
	}
	enlist(partition, r.Version >= implicitAddVersion, enlisted)
}

// CompleteTransaction applies or drops the offsets of a transaction, after its marker was appended
// to a partition of `__consumer_offsets`. It must be called before a client learns that the
// transaction ended. It ignores partitions that this node does not lead.
func (s *Service) CompleteTransaction(partition int32, producerID int64, epoch int16, commit bool) {
	s.runtime.CompleteTransaction(partition, producerID, epoch, commit)
}
