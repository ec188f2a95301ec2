package authorize

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

func screenInitProducerID(s *screening, r *kmsg.InitProducerIDRequest) *kerr.Error {
	if r.TransactionalID != nil {
		return s.Needs(Write, OnTransaction, *r.TransactionalID)
	}
	if write := s.access(Write, OnTopic); s.acls != nil && s.acls.AllowSome(&write) {
		return nil
	}
	return s.Needs(IdempotentWrite, OnCluster, TheCluster)
}

// screenAddPartitionsToTxn is all-or-nothing: if any topic is denied, no partitions are added.
func screenAddPartitionsToTxn(s *screening, r *kmsg.AddPartitionsToTxnRequest) *kerr.Error {
	if r.Version >= 4 { // only brokers send these versions
		return s.Needs(ClusterAction, OnCluster, TheCluster)
	}
	if err := s.Needs(Write, OnTransaction, r.TransactionalID); err != nil {
		return err
	}
	if slices.ContainsFunc(r.Topics, func(t kmsg.AddPartitionsToTxnRequestTopic) bool { return !s.May(Write, OnTopic, t.Topic) }) {
		wire.Sift(&s.Screening, &r.Topics, func(t *kmsg.AddPartitionsToTxnRequestTopic) *kerr.Error {
			if err := s.Needs(Write, OnTopic, t.Topic); err != nil {
				return err
			}
			if _, ok := s.authorizer.Image().Topic(t.Topic); !ok && t.Topic != metadata.ClusterTopic {
				return kerr.UnknownTopicOrPartition
			}
			return kerr.OperationNotAttempted
		})
	}
	return nil
}

func screenAddOffsetsToTxn(s *screening, r *kmsg.AddOffsetsToTxnRequest) *kerr.Error {
	return cmp.Or(s.Needs(Write, OnTransaction, r.TransactionalID), s.Needs(Read, OnGroup, r.Group))
}

func screenTxnOffsetCommit(s *screening, r *kmsg.TxnOffsetCommitRequest) *kerr.Error {
	err := cmp.Or(s.Needs(Write, OnTransaction, r.TransactionalID), s.Needs(Read, OnGroup, r.Group))
	if err == nil && r.Version < 6 { // later versions identify topics by ID, so the handler authorizes them
		wire.Sift(&s.Screening, &r.Topics, func(t *kmsg.TxnOffsetCommitRequestTopic) *kerr.Error { return s.Needs(Read, OnTopic, t.Topic) })
	}
	return err
}

func screenWriteTxnMarkers(s *screening, _ *kmsg.WriteTxnMarkersRequest) *kerr.Error {
	if s.May(ClusterAction, OnCluster, TheCluster) {
		return nil
	}
	return s.Needs(Alter, OnCluster, TheCluster)
}

func screenDescribeTransactions(s *screening, r *kmsg.DescribeTransactionsRequest) *kerr.Error {
	wire.Sift(&s.Screening, &r.TransactionalIDs, func(id *string) *kerr.Error { return s.Needs(Describe, OnTransaction, *id) })
	wire.Amend(&s.Screening, func(response *kmsg.DescribeTransactionsResponse) {
		for i := range response.TransactionStates {
			state := &response.TransactionStates[i]
			state.Topics = slices.DeleteFunc(state.Topics, func(t kmsg.DescribeTransactionsResponseTransactionStateTopic) bool {
				return !s.May(Describe, OnTopic, t.Topic)
			})
		}
	})
	return nil
}

func screenListTransactions(s *screening, _ *kmsg.ListTransactionsRequest) *kerr.Error {
	wire.Amend(&s.Screening, func(response *kmsg.ListTransactionsResponse) {
		response.TransactionStates = slices.DeleteFunc(response.TransactionStates, func(t kmsg.ListTransactionsResponseTransactionState) bool {
			return !s.May(Describe, OnTransaction, t.TransactionalID)
		})
	})
	return nil
}
