package wire

import (
	"encoding/binary"
	"fmt"
	"math"
)

// Layouts of the values in `__consumer_offsets` and `__transaction_state`.
var (
	OffsetCommitValue  = newLayout("offset int64, leader_epoch int32@3+, metadata string, commit_timestamp int64, expire_timestamp int64@1-1", 4, 4)
	GroupMetadataValue = newLayout("protocol_type string, generation int32, protocol string?, leader string?, current_state_timestamp int64@2+, "+
		"members []{member_id string, instance_id string?@3+, client_id string, client_host string, rebalance_timeout_millis int32@1+, "+
		"session_timeout_millis int32, subscription bytes, assignment bytes}", 4, 4)
	TxnMetadataValue = newLayout("producer_id int64, producer_epoch int16, timeout_millis int32, state int8, "+
		"topics []?{topic string, partitions []int32}, last_update_timestamp int64, start_timestamp int64", 1, 1)
)

// Layout describes the value of a coordinator's record, so that the value can be validated before kmsg decodes it.
type Layout struct {
	root     *field
	last     int16 // the newest known version
	flexible int16 // the first version with tagged fields
}

// newLayout compiles a schema, and panics if it is invalid. The schema omits the int16 version that each value starts
// with. last is the newest known version, and flexible is the first version with tagged fields.
func newLayout(schema string, last, flexible int16) *Layout {
	root, err := compile(schema)
	if err != nil {
		panic(err)
	}
	return &Layout{root: root, last: last, flexible: flexible}
}

// Check returns nil if kmsg can decode the value with time and memory in proportion to its size.
// Otherwise the error wraps ErrMalformed, or ErrUnsupportedVersion for an unknown version. It does
// not allocate.
func (l *Layout) Check(value []byte) error {
	if len(value) < 2 {
		return fmt.Errorf("%w: the value %w", ErrMalformed, errShort)
	}
	version := int16(binary.BigEndian.Uint16(value))
	if version < 0 || version > l.last {
		return fmt.Errorf("%w: the value has version %d, versions 0 to %d are known", ErrUnsupportedVersion, version, l.last)
	}
	// Disable the memory limit. The log already bounds a record's size, and there is no response to build.
	g := guard{rest: value[2:], version: version, flexible: version >= l.flexible, memory: math.MinInt}
	g.structure(l.root)
	if g.err != nil {
		return fmt.Errorf("%w: the value %w", ErrMalformed, g.err)
	}
	return nil
}

// Decode reads a value into a kmsg struct, after [Layout.Check] has shown that this is safe.
func (l *Layout) Decode(value []byte, into interface{ ReadFrom([]byte) error }) error {
	if err := l.Check(value); err != nil {
		return err
	}
	return into.ReadFrom(value)
}
