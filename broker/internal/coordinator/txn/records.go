package txn

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/broker/internal/coordinator"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/tagged"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// ErrBadRecord means that a record in `__transaction_state` cannot be decoded.
var ErrBadRecord = errors.New("txn: record cannot be decoded")

// valueVersion is the version of the record values that this package writes. It matches Kafka 4 and supports tagged
// fields (KIP-915).
const valueVersion = 1

// resumableTag is an empty tagged field that is present if transaction.resumable is set. Kafka has no such field, and its
// tools skip it.
const resumableTag = 100

func recordKey(id string) []byte {
	key := kmsg.TxnMetadataKey{TransactionalID: id}
	return key.AppendTo(nil)
}

// record encodes t as a `__transaction_state` record.
func (t *transaction) record() coordinator.Record {
	v := kmsg.NewTxnMetadataValue()
	v.Version = valueVersion
	v.ProducerID = t.producerID
	v.ProducerEpoch = t.epoch
	v.PreviousProducerID = t.previousID
	v.NextProducerID = t.nextID
	v.TimeoutMillis = int32(t.timeout.Milliseconds())
	v.State = kmsg.TransactionState(t.state)
	v.ClientTransactionVersion = t.version
	v.LastUpdateTimestamp = t.updated
	v.StartTimestamp = t.started
	if t.resumable {
		v.UnknownTags.Set(resumableTag, nil)
	}
	v.Topics = metadata.ByTopic[kmsg.TxnMetadataValueTopic](sorted(t.partitions))
	return coordinator.Record{Key: recordKey(t.id), Value: v.AppendTo(nil), Charge: coordinator.Charge{Client: t.client}}
}

// IsState reports whether a record holds a transactional ID's state. Later versions may add other types of records.
func IsState(key []byte) bool { return len(key) < 2 || binary.BigEndian.Uint16(key) == 0 }

// ReadState decodes a record for which [IsState] is true. v is nil if the record deletes the transactional ID.
func ReadState(r coordinator.Record) (id string, v *kmsg.TxnMetadataValue, err error) {
	var key kmsg.TxnMetadataKey
	if err := key.ReadFrom(r.Key); err != nil {
		return "", nil, fmt.Errorf("%w: key: %w", ErrBadRecord, err)
	}
	if r.Value == nil {
		return key.TransactionalID, nil, nil
	}
	v = &kmsg.TxnMetadataValue{}
	if err := wire.TxnMetadataValue.Decode(r.Value, v); err != nil {
		return "", nil, fmt.Errorf("%w: transactional id %q: %w", ErrBadRecord, key.TransactionalID, err)
	}
	return key.TransactionalID, v, nil
}

// Replay implements coordinator.Shard.
func (s *Shard) Replay(r coordinator.Record, at time.Time) error {
	if !IsState(r.Key) {
		return nil
	}
	id, v, err := ReadState(r)
	if err != nil {
		return err
	}
	old := s.ids[id]
	if old != nil {
		s.deadlines.Remove(&old.due)
		s.shares.Add(old.client, -weight(old.id))
	}
	if v == nil {
		delete(s.ids, id)
		return nil
	}
	t, err := transactionOf(id, v)
	if err != nil {
		return err
	}
	t.client = r.Charge.Client
	if old != nil {
		t.listing = old.listing
	}
	s.shares.Add(t.client, weight(t.id))
	s.ids[t.id] = t
	t.due.Value = t
	switch {
	case t.state != Ongoing:
		t.joined = nil
		if t.usual != nil {
			s.deadlines.Set(&t.due, t.usualUntil)
		}
	case old != nil && old.state == Ongoing:
		s.deadlines.Set(&t.due, old.due.At)
	default:
		s.deadlines.Set(&t.due, at.Add(t.timeout))
	}
	return nil
}

func transactionOf(id string, v *kmsg.TxnMetadataValue) (*transaction, error) {
	t := &transaction{id: id, producerID: v.ProducerID, epoch: storedEpoch(v.ProducerEpoch), previousID: v.PreviousProducerID, nextID: v.NextProducerID,
		timeout: time.Duration(v.TimeoutMillis) * time.Millisecond, state: State(v.State), version: v.ClientTransactionVersion,
		started: v.StartTimestamp, updated: v.LastUpdateTimestamp, partitions: partitionSet{},
		resumable: tagged.Has(&v.UnknownTags, resumableTag)}
	if t.state < Empty || t.state > CompleteAbort {
		return nil, fmt.Errorf("%w: transactional id %q in state %d", ErrBadRecord, id, t.state)
	}
	for p := range metadata.Flatten(v.Topics) {
		t.partitions[p] = struct{}{}
	}
	return t, nil
}
