package plan

import (
	"encoding/binary"
	"errors"
)

// Collector makes a rebuild keep a keyed output's results in a store, instead of writing them.
type Collector struct {
	// Sink names the operator that writes the output.
	Sink  string `json:"sink"`
	Store string `json:"store"`
	// Filters lists the filters that may once have accepted a record which they now reject. If such a record's row gets no
	// result, the store receives a tombstone for it.
	Filters []string `json:"filters,omitempty"`
}

// Collected describes a correction that moves a [Collector]'s results from their store to the output.
type Collected struct {
	Sink string
	// Partitions is the store's partition count. Tasks with other partitions have nothing to send.
	Partitions int32
}

// CollectedFormat names the keys and values in a [Collector]'s store.
const CollectedFormat = "collected-result"

// CollectedResult is the last record for one of an output's rows. It is stored as
//
//	| time | timestamp | key | value | header key | header value | ...
//
// Numbers are varints. Each other field follows its length, which is -1 for null.
type CollectedResult struct {
	// Time is the time of the record's turn.
	Time   int64
	Record Record
}

// Append appends the encoded result to dst.
func (r CollectedResult) Append(dst []byte) []byte {
	dst = binary.AppendVarint(dst, r.Time)
	dst = binary.AppendVarint(dst, r.Record.Timestamp)
	dst = appendNullable(dst, r.Record.Key)
	dst = appendNullable(dst, r.Record.Value)
	for _, h := range r.Record.Headers {
		dst = appendNullable(dst, []byte(h.Key))
		dst = appendNullable(dst, h.Value)
	}
	return dst
}

// ParseCollected is the reverse of [CollectedResult.Append]. The result shares memory with row.
func ParseCollected(row []byte) (r CollectedResult, err error) {
	in := varintReader{rest: row}
	r.Time = in.next()
	r.Record.Timestamp = in.next()
	r.Record.Key = in.nullable()
	r.Record.Value = in.nullable()
	for len(in.rest) > 0 && !in.failed {
		r.Record.Headers = append(r.Record.Headers, Header{Key: string(in.nullable()), Value: in.nullable()})
	}
	if in.failed {
		return r, errors.New("a result that a rebuild has collected is damaged: raise the output's topology.Version to collect it again")
	}
	return r, nil
}

const nullLength = -1

func appendNullable(dst, field []byte) []byte {
	if field == nil {
		return binary.AppendVarint(dst, nullLength)
	}
	return append(binary.AppendVarint(dst, int64(len(field))), field...)
}

func (r *varintReader) nullable() []byte {
	length := r.next()
	if length == nullLength {
		return nil
	}
	if length < 0 || length > int64(len(r.rest)) {
		r.failed = true
		return nil
	}
	field := r.rest[:length]
	r.rest = r.rest[length:]
	return field
}
