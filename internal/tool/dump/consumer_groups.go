package dump

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/record"
)

// Key versions of the records stored for groups that use the consumer protocol (KIP-848).
const (
	groupEpochKind       = 3
	memberKind           = 5
	targetEpochKind      = 6
	targetAssignmentKind = 7
	assignmentKind       = 8
	regexKind            = 16
)

// memberStates lists the member state names, indexed by their encoded value.
var memberStates = []string{"stable", "unrevoked partitions", "unreleased partitions"}

// decodeConsumerGroup decodes a record for a group that uses the consumer protocol. It ignores tagged fields added by
// later versions.
func decodeConsumerGroup(kind uint16, r *record.Record) ([]field, error) {
	key := kbin.Reader{Src: r.Key[2:]}
	fields := []field{{"consumer group", key.String()}}
	switch kind {
	case memberKind, targetAssignmentKind, assignmentKind:
		fields = append(fields, field{"member", key.String()})
	case regexKind:
		fields = append(fields, field{"regular expression", key.String()})
	}
	if err := key.Complete(); err != nil {
		return nil, fmt.Errorf("key of kind %d: %w", kind, err)
	}
	if r.Value == nil {
		return append(fields, field{"removed", true}), nil
	}
	v := kbin.Reader{Src: r.Value}
	if version := v.Int16(); version != 0 {
		return nil, fmt.Errorf("value of kind %d: unknown version %d", kind, version)
	}
	switch kind {
	case groupEpochKind:
		fields = append(fields, field{"epoch", v.Int32()})
	case memberKind:
		fields = append(fields, field{"instance", v.CompactNullableString()}, field{"rack", v.CompactNullableString()},
			field{"client", v.CompactString()}, field{"host", v.CompactString()}, field{"topics", texts(&v)},
			field{"subscribes to", v.CompactNullableString()}, field{"rebalance timeout ms", v.Int32()}, field{"assignor", v.CompactNullableString()})
	case targetEpochKind:
		fields = append(fields, field{"target assignment of epoch", v.Int32()})
	case targetAssignmentKind:
		fields = append(fields, field{"target", partitionsOf(&v)})
	case assignmentKind:
		fields = append(fields, field{"member epoch", v.Int32()}, field{"previous epoch", v.Int32()})
		state := "unknown"
		if n := int(v.Int8()); n >= 0 && n < len(memberStates) {
			state = memberStates[n]
		}
		fields = append(fields, field{"state", state}, field{"assigned", partitionsOf(&v)}, field{"pending revocation", partitionsOf(&v)})
	case regexKind:
		fields = append(fields, field{"topics", texts(&v)}, field{"metadata offset", v.Int64()}, field{"at", timestamp(v.Int64())})
	}
	if !v.Ok() {
		return nil, fmt.Errorf("value of kind %d is incomplete", kind)
	}
	return fields, nil
}

// texts reads an array of strings. It doesn't preallocate, because the encoded length can't be trusted.
func texts(v *kbin.Reader) []string {
	list := []string{}
	for n := v.CompactArrayLen(); n > 0 && v.Ok(); n-- {
		list = append(list, v.CompactString())
	}
	return list
}

// partitionsOf reads an assignment, which is a list of partitions per topic ID, and formats it as text.
func partitionsOf(v *kbin.Reader) string {
	var list []string
	for n := v.CompactArrayLen(); n > 0 && v.Ok(); n-- {
		id := v.Uuid()
		partitions := []int32{}
		for m := v.CompactArrayLen(); m > 0 && v.Ok(); m-- {
			partitions = append(partitions, v.Int32())
		}
		for tags := v.Uvarint(); tags > 0 && v.Ok(); tags-- {
			v.Uvarint()
			v.Span(int(v.Uvarint()))
		}
		list = append(list, fmt.Sprintf("%s%v", metadata.UUID(id), partitions))
	}
	return strings.Join(list, " ")
}
