package handler

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func screenInitProducerID(s *screening, r *kmsg.InitProducerIDRequest) *kerr.Error {
	if r.TransactionalID != nil {
		return s.needs(opWrite, onTransaction, *r.TransactionalID)
	}
	if write := s.access(opWrite, onTopic); s.acls != nil && s.acls.AllowSome(&write) {
		return nil
	}
	return s.needs(opIdempotentWrite, onCluster, theCluster)
}

// screenAddPartitionsToTxn lets the handler add all partitions or none.
func screenAddPartitionsToTxn(s *screening, r *kmsg.AddPartitionsToTxnRequest) *kerr.Error {
	if r.Version >= 4 { // only for brokers
		return s.needs(opClusterAction, onCluster, theCluster)
	}
	if err := s.needs(opWrite, onTransaction, r.TransactionalID); err != nil {
		return err
	}
	if slices.ContainsFunc(r.Topics, func(t kmsg.AddPartitionsToTxnRequestTopic) bool { return !s.may(opWrite, onTopic, t.Topic) }) {
		sift(s, &r.Topics, func(t *kmsg.AddPartitionsToTxnRequestTopic) *kerr.Error {
			_, _, err := s.topic(opWrite, s.h.Image(), false, t.Topic, [16]byte{})
			return cmp.Or(err, kerr.OperationNotAttempted)
		})
	}
	return nil
}

func screenAddOffsetsToTxn(s *screening, r *kmsg.AddOffsetsToTxnRequest) *kerr.Error {
	return cmp.Or(s.needs(opWrite, onTransaction, r.TransactionalID), s.needs(opRead, onGroup, r.Group))
}

func screenTxnOffsetCommit(s *screening, r *kmsg.TxnOffsetCommitRequest) *kerr.Error {
	err := cmp.Or(s.needs(opWrite, onTransaction, r.TransactionalID), s.needs(opRead, onGroup, r.Group))
	if err == nil {
		sift(s, &r.Topics, func(t *kmsg.TxnOffsetCommitRequestTopic) *kerr.Error { return s.needs(opRead, onTopic, t.Topic) })
	}
	return err
}

func screenWriteTxnMarkers(s *screening, _ *kmsg.WriteTxnMarkersRequest) *kerr.Error {
	if s.may(opClusterAction, onCluster, theCluster) {
		return nil
	}
	return s.needs(opAlter, onCluster, theCluster)
}

func screenDescribeTransactions(s *screening, r *kmsg.DescribeTransactionsRequest) *kerr.Error {
	sift(s, &r.TransactionalIDs, func(id *string) *kerr.Error { return s.needs(opDescribe, onTransaction, *id) })
	amend(s, func(response *kmsg.DescribeTransactionsResponse) {
		for i := range response.TransactionStates {
			state := &response.TransactionStates[i]
			state.Topics = slices.DeleteFunc(state.Topics, func(t kmsg.DescribeTransactionsResponseTransactionStateTopic) bool {
				return !s.may(opDescribe, onTopic, t.Topic)
			})
		}
	})
	return nil
}

func screenListTransactions(s *screening, _ *kmsg.ListTransactionsRequest) *kerr.Error {
	amend(s, func(response *kmsg.ListTransactionsResponse) {
		response.TransactionStates = slices.DeleteFunc(response.TransactionStates, func(t kmsg.ListTransactionsResponseTransactionState) bool {
			return !s.may(opDescribe, onTransaction, t.TransactionalID)
		})
	})
	return nil
}
