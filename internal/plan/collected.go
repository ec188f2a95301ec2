package plan

import (
	"errors"
	"slices"

	"github.com/leatlog/leat/internal/plan/varint"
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
	return AppendContents(varint.Append(dst, r.Time), &r.Record)
}

// AppendContents appends a record's timestamp, key, value and headers. Nothing may follow them.
func AppendContents(dst []byte, r *Record) []byte {
	dst = varint.AppendField(varint.AppendField(varint.Append(dst, r.Timestamp), r.Key), r.Value)
	for _, h := range r.Headers {
		dst = varint.AppendField(varint.AppendField(dst, []byte(h.Key)), h.Value)
	}
	return dst
}

// ReadContents is the reverse of [AppendContents]. It reuses the memory of r.Headers.
func ReadContents(in *varint.Reader, r *Record) {
	*r = Record{Offset: r.Offset, Timestamp: in.Int(), Key: in.Field(), Value: in.Field(), Headers: r.Headers[:0]}
	for in.More() {
		n := len(r.Headers)
		r.Headers = slices.Grow(r.Headers, 1)[:n+1]
		in.TextInto(&r.Headers[n].Key)
		r.Headers[n].Value = in.Field()
	}
}

// ParseCollected is the reverse of [CollectedResult.Append]. The result shares memory with row.
func ParseCollected(row []byte) (r CollectedResult, err error) {
	in := varint.Reader{Rest: row}
	r.Time = in.Int()
	ReadContents(&in, &r.Record)
	if in.Failed {
		return r, errors.New("a result that a rebuild has collected is damaged: raise the output's topology.Version to collect it again")
	}
	return r, nil
}
