package quorum

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leatlog/leat/internal/kafka/record"
)

// Control record types in the metadata log. The type is the second int16 in the record's key. We use Kafka's values
// where they exist.
const (
	controlLeaderChange = 2
	controlVoterChange  = 100
	controlConfState    = 101
)

var errBadEntry = errors.New("quorum: batch is not an entry of the metadata log")

// newEntryBatch builds the batch for a proposed value. Its offset and epoch are set when it is
// stored.
func newEntryBatch(value []byte, timestamp int64) []byte {
	b := record.NewBuilder(record.CodecNone)
	b.Append(timestamp, nil, value, nil)
	return b.Build(nil)
}

// newControlBatch builds a control batch with one record. Its timestamp is 0, so that every replica
// stores the same bytes.
func newControlBatch(kind int16, value []byte) []byte {
	key := binary.BigEndian.AppendUint16(nil, 0)
	key = binary.BigEndian.AppendUint16(key, uint16(kind))
	b := record.NewBuilder(record.CodecNone)
	b.SetControl()
	b.Append(0, key, value, nil)
	return b.Build(nil)
}

// batchOf returns the batch of a raft entry, with its offset and epoch.
func batchOf(e *raftpb.Entry) record.Batch {
	var batch record.Batch
	switch {
	case e.GetType() != raftpb.EntryNormal:
		value := append([]byte{byte(e.GetType())}, e.GetData()...)
		batch = newControlBatch(controlVoterChange, value)
	case len(e.GetData()) == 0:
		batch = newControlBatch(controlLeaderChange, nil)
	default:
		// Raft shares the entry's data with in-flight messages, so modify a copy.
		batch = append(record.Batch(nil), e.GetData()...)
	}
	batch.SetBaseOffset(int64(e.GetIndex()) - 1)
	batch.SetLeaderEpoch(int32(e.GetTerm()))
	return batch
}

// entryOf converts a stored batch back to a raft entry. The entry doesn't share memory with the batch.
func entryOf(batch record.Batch) (*raftpb.Entry, error) {
	index, term := uint64(batch.BaseOffset())+1, uint64(batch.LeaderEpoch())
	if batch.Count() != 1 || batch.LeaderEpoch() < 0 {
		return nil, fmt.Errorf("%w: offset %d has %d records in epoch %d", errBadEntry, batch.BaseOffset(), batch.Count(), batch.LeaderEpoch())
	}
	kind := raftpb.EntryNormal
	if !batch.IsControl() {
		data := append([]byte(nil), batch...)
		return &raftpb.Entry{Index: &index, Term: &term, Type: &kind, Data: data}, nil
	}
	control, value, err := controlOf(batch)
	if err != nil {
		return nil, err
	}
	switch {
	case control == controlLeaderChange:
		return &raftpb.Entry{Index: &index, Term: &term, Type: &kind}, nil
	case control == controlVoterChange && len(value) > 0:
		kind = raftpb.EntryType(value[0])
		return &raftpb.Entry{Index: &index, Term: &term, Type: &kind, Data: value[1:]}, nil
	}
	return nil, fmt.Errorf("%w: offset %d has control type %d", errBadEntry, batch.BaseOffset(), control)
}

// controlOf returns the type and the value of the record in a control batch.
func controlOf(batch record.Batch) (kind int16, value []byte, err error) {
	r, err := onlyRecord(batch)
	if err != nil {
		return 0, nil, err
	}
	if !batch.IsControl() || len(r.Key) < 4 {
		return 0, nil, fmt.Errorf("%w: offset %d is not a control batch", errBadEntry, batch.BaseOffset())
	}
	return int16(binary.BigEndian.Uint16(r.Key[2:])), r.Value, nil
}

// onlyRecord returns a copy of the batch's single record.
func onlyRecord(batch record.Batch) (record.Record, error) {
	it := record.NewIterator(batch, len(batch))
	defer it.Close()
	if batch.Count() != 1 || !it.Next() {
		return record.Record{}, errors.Join(fmt.Errorf("%w: offset %d: expected one record, found %d", errBadEntry, batch.BaseOffset(), batch.Count()), it.Err())
	}
	r := *it.Record()
	r.Key = bytes.Clone(r.Key)
	r.Value = bytes.Clone(r.Value)
	return r, nil
}
