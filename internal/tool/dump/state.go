package dump

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// decoder returns the fields of a record in an internal topic.
type decoder func(*record.Record) ([]field, error)

var decoders = map[string]decoder{
	metadata.OffsetsTopic:      decodeOffsets,
	metadata.TransactionsTopic: decodeTransaction,
	metadata.ClusterTopic:      decodeMetadata,
}

func decodeMetadata(r *record.Record) ([]field, error) {
	metadata.Redact(r.Value) // hide credentials, because dumps end up in bug reports
	if !json.Valid(r.Value) {
		return nil, fmt.Errorf("metadata of %d bytes is not valid JSON", len(r.Value))
	}
	return []field{{"metadata", json.RawMessage(bytes.Clone(r.Value))}}, nil
}

func decodeOffsets(r *record.Record) ([]field, error) {
	if len(r.Key) < 2 {
		return nil, fmt.Errorf("invalid key of %d bytes", len(r.Key))
	}
	switch version := binary.BigEndian.Uint16(r.Key); version {
	case 0, 1:
		return decodeOffset(r)
	case 2:
		return decodeGroup(r)
	case groupEpochKind, memberKind, targetEpochKind, targetAssignmentKind, assignmentKind, regexKind:
		return decodeConsumerGroup(version, r)
	default:
		return nil, fmt.Errorf("unknown key version %d", version)
	}
}

func decodeOffset(r *record.Record) ([]field, error) {
	var key kmsg.OffsetCommitKey
	if err := key.ReadFrom(r.Key); err != nil {
		return nil, fmt.Errorf("key of an offset: %w", err)
	}
	fields := []field{{"group", key.Group}, {"topic", key.Topic}, {"partition", key.Partition}}
	if r.Value == nil {
		return append(fields, field{"removed", true}), nil
	}
	value := kmsg.NewOffsetCommitValue()
	if err := wire.OffsetCommitValue.Decode(r.Value, &value); err != nil {
		return nil, fmt.Errorf("value of an offset: %w", err)
	}
	fields = append(fields, field{"committed", value.Offset}, field{"committed at", timestamp(value.CommitTimestamp)})
	if value.Version >= 3 {
		fields = append(fields, field{"leader epoch", value.LeaderEpoch})
	}
	return append(fields, field{"metadata", value.Metadata}), nil
}

func decodeGroup(r *record.Record) ([]field, error) {
	var key kmsg.GroupMetadataKey
	if err := key.ReadFrom(r.Key); err != nil {
		return nil, fmt.Errorf("key of a group: %w", err)
	}
	fields := []field{{"group", key.Group}}
	if r.Value == nil {
		return append(fields, field{"removed", true}), nil
	}
	value := kmsg.NewGroupMetadataValue()
	if err := wire.GroupMetadataValue.Decode(r.Value, &value); err != nil {
		return nil, fmt.Errorf("value of a group: %w", err)
	}
	members := make([]string, len(value.Members))
	for i := range value.Members {
		members[i] = value.Members[i].MemberID
	}
	return append(fields, field{"generation", value.Generation}, field{"protocol type", value.ProtocolType}, field{"protocol", value.Protocol},
		field{"leader", value.Leader}, field{"members", members}), nil
}

// transactionStates lists the transaction state names, indexed by their encoded value.
var transactionStates = []string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence"}

func decodeTransaction(r *record.Record) ([]field, error) {
	var key kmsg.TxnMetadataKey
	if err := key.ReadFrom(r.Key); err != nil {
		return nil, fmt.Errorf("key of a transaction: %w", err)
	}
	fields := []field{{"transactional id", key.TransactionalID}}
	if r.Value == nil {
		return append(fields, field{"removed", true}), nil
	}
	var value kmsg.TxnMetadataValue
	if err := wire.TxnMetadataValue.Decode(r.Value, &value); err != nil {
		return nil, fmt.Errorf("value of transaction %q: %w", key.TransactionalID, err)
	}
	name := fmt.Sprint(int8(value.State))
	if i := int(value.State); i >= 0 && i < len(transactionStates) {
		name = transactionStates[i]
	}
	partitions := []string{}
	for i := range value.Topics {
		for _, p := range value.Topics[i].Partitions {
			partitions = append(partitions, fmt.Sprintf("%s-%d", value.Topics[i].Topic, p))
		}
	}
	return append(fields, field{"state", word(name)}, field{"producer id", value.ProducerID}, field{"producer epoch", value.ProducerEpoch},
		field{"timeout ms", value.TimeoutMillis}, field{"partitions", partitions},
		field{"updated", timestamp(value.LastUpdateTimestamp)}, field{"started", timestamp(value.StartTimestamp)}), nil
}

// StateJSON returns a record of __consumer_offsets or __transaction_state as a JSON object. It returns nil for other
// topics and for invalid records.
func StateJSON(topic string, r *record.Record) []byte {
	if topic != metadata.OffsetsTopic && topic != metadata.TransactionsTopic {
		return nil
	}
	fields, err := decoders[topic](r)
	if err != nil {
		return nil
	}
	var line bytes.Buffer
	(&printer{w: &line, json: true}).print(0, "state", fields...)
	return bytes.TrimSpace(line.Bytes())
}
