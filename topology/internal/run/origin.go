package run

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// HeaderOrigin holds a record's position in its input topic, in big-endian order:
//
//	| partition (4) | offset (8) | topic (n) |
//
// As a header, the position costs nothing unless a source asks for it. It also survives repartitions, queues and dead
// letters without their knowledge.
const HeaderOrigin = "leat.origin"

const originPrefix = 12

// ParseOrigin decodes the value of a [HeaderOrigin]. ok is false if the value is too short.
func ParseOrigin(value []byte) (topic string, partition int32, offset int64, ok bool) {
	if len(value) <= originPrefix {
		return "", 0, 0, false
	}
	return string(value[originPrefix:]), int32(binary.BigEndian.Uint32(value)), int64(binary.BigEndian.Uint64(value[4:])), true
}

// OriginalPosition returns the position of a record that a source has copied from another cluster's topic. It takes the
// record's source.Record.Origin.
type OriginalPosition func(origin fmt.Stringer) (topic string, partition int32, offset int64)

// EncodeOrigin returns the value of a [HeaderOrigin].
func EncodeOrigin(topic string, partition int32, offset int64) []byte {
	value := make([]byte, 0, originPrefix+len(topic))
	value = binary.BigEndian.AppendUint32(value, uint32(partition))
	value = binary.BigEndian.AppendUint64(value, uint64(offset))
	return append(value, topic...)
}

// originStamper adds a [HeaderOrigin] to the records of one partition.
type originStamper struct {
	value   []byte
	headers []plan.Header
}

func newOriginStamper(topic string, partition int32) *originStamper {
	return &originStamper{value: EncodeOrigin(topic, partition, 0)}
}

// add returns the headers with the origin of the record at offset. The result is valid until the next call.
func (s *originStamper) add(headers []plan.Header, offset int64) []plan.Header {
	binary.BigEndian.PutUint64(s.value[4:], uint64(offset))
	s.headers = append(s.headers[:0], WithoutOrigin(headers)...)
	s.headers = append(s.headers, plan.Header{Key: HeaderOrigin, Value: s.value})
	return slices.Clip(s.headers)
}

// WithoutOrigin returns the headers without any [HeaderOrigin]. It doesn't modify them.
func WithoutOrigin(headers []plan.Header) []plan.Header {
	isOrigin := func(h plan.Header) bool { return h.Key == HeaderOrigin }
	switch first := slices.IndexFunc(headers, isOrigin); first {
	case -1:
		return headers
	case len(headers) - 1:
		return headers[:first:first]
	}
	return slices.DeleteFunc(slices.Clone(headers), isOrigin)
}
