package join

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/varint"
	"github.com/leatlog/leat/topology/internal/run"
	"github.com/leatlog/leat/topology/internal/run/stores"
)

// A stream-stream join stores one row per key and time bucket, holding the records of both streams. The row is stored
// under the bucket's start time. Once it reaches fullJoinRow bytes, further records go into an overflow row stored 1
// ms later, and so on. Each stream's records are sorted by timestamp, and then by arrival:
//
//	| record count of the first stream (4) | first stream's records | second stream's records |
//	record: | timestamp (8) | found a partner (1) | length (4) | value (n) |
//
// Numbers are big-endian, and timestamps are in milliseconds since the Unix epoch.

// joinRecord is a record that waits for partners.
type joinRecord[V any] struct {
	timestamp int64
	// value is valid if decoded is set. A record from the store is decoded only when a result needs it.
	value V
	// encoded caches the serialized value. The whole row is rewritten whenever one of its records changes, and this
	// avoids encoding the other records again.
	encoded []byte
	decoded bool
	// joined is set once the record has found a partner.
	joined bool
}

// decode decodes the record's value, unless it is already decoded.
func (r *joinRecord[V]) decode(values run.Serde[V]) error {
	if r.decoded {
		return nil
	}
	value, err := values.Decode(r.encoded)
	if err != nil {
		return fmt.Errorf("a stored record of a join: %w", err)
	}
	r.value = value
	r.decoded = true
	return nil
}

// fullJoinRow is the size at which a key's records overflow into another row. Rows are kept small because each commit
// rewrites a changed row in full, and a row must fit into a changelog record. A row can exceed this size only if it
// holds a single record or is the last row in its bucket.
const fullJoinRow = 32 << 10

// joinRows holds both streams' records for one key and time bucket.
type joinRows[A, B any] struct {
	a []joinRecord[A]
	b []joinRecord[B]
	// size is the size of the encoded records.
	size int
	// leasedUntil is the value of rowLeases.inputBytes up to which the row stays cached. It isn't stored.
	leasedUntil int64
}

// decode decodes the values of all records.
func (rows *joinRows[A, B]) decode(a run.Serde[A], b run.Serde[B]) error {
	for k := range rows.a {
		if err := rows.a[k].decode(a); err != nil {
			return err
		}
	}
	for k := range rows.b {
		if err := rows.b[k].decode(b); err != nil {
			return err
		}
	}
	return nil
}

const joinRecordHeader = 8 + 1 + 4

func (r *joinRecord[V]) size() int { return joinRecordHeader + len(r.encoded) }

// insert adds r to the sorted list, after any records with the same timestamp.
func insert[V any](list []joinRecord[V], r joinRecord[V]) []joinRecord[V] {
	at := len(list)
	for at > 0 && list[at-1].timestamp > r.timestamp {
		at--
	}
	return slices.Insert(list, at, r)
}

// between returns the records with timestamps in [from, to].
func between[V any](list []joinRecord[V], from, to int64) []joinRecord[V] {
	order := func(r joinRecord[V], timestamp int64) int { return cmp.Compare(r.timestamp, timestamp) }
	begin, _ := slices.BinarySearchFunc(list, from, order)
	end, _ := slices.BinarySearchFunc(list, to+1, order)
	return list[begin:max(begin, end)]
}

var errJoinRow = errors.New("a stored row of a join is truncated")

type joinRowsSerde[A, B any] struct {
	a        run.Serde[A]
	b        run.Serde[B]
	instance *run.Instance
}

// Name implements Serde.
func (s joinRowsSerde[A, B]) Name() string { return "joined(" + s.a.Name() + "," + s.b.Name() + ")" }

// Append implements Serde.
func (s joinRowsSerde[A, B]) Append(dst []byte, rows *joinRows[A, B]) ([]byte, error) {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(rows.a)))
	return appendJoinRecords(appendJoinRecords(dst, rows.a), rows.b), nil
}

// Decode implements Serde.
func (s joinRowsSerde[A, B]) Decode(src []byte) (*joinRows[A, B], error) {
	if len(src) < 4 {
		return nil, errJoinRow
	}
	count := binary.BigEndian.Uint32(src)
	src = bytes.Clone(src[4:]) // the records share this copy
	rows := &joinRows[A, B]{size: len(src)}
	var err error
	for range count {
		rows.a, src, err = decodeJoinRecord(rows.a, src)
		if err != nil {
			return nil, err
		}
	}
	for len(src) > 0 {
		rows.b, src, err = decodeJoinRecord(rows.b, src)
		if err != nil {
			return nil, err
		}
	}
	if s.instance.ReadsBack { // decode eagerly, so that a test notices a broken serde even if no partner arrives
		return rows, rows.decode(s.a, s.b)
	}
	return rows, nil
}

func appendJoinRecords[V any](dst []byte, list []joinRecord[V]) []byte {
	for _, r := range list {
		dst = binary.BigEndian.AppendUint64(dst, uint64(r.timestamp))
		joined := byte(varint.Bool(r.joined))
		dst = binary.BigEndian.AppendUint32(append(dst, joined), uint32(len(r.encoded)))
		dst = append(dst, r.encoded...)
	}
	return dst
}

func decodeJoinRecord[V any](list []joinRecord[V], src []byte) ([]joinRecord[V], []byte, error) {
	if len(src) < joinRecordHeader {
		return nil, nil, errJoinRow
	}
	r := joinRecord[V]{timestamp: int64(binary.BigEndian.Uint64(src)), joined: src[8] != 0}
	encoded, rest, ok := stores.CutSized(src[9:])
	if !ok {
		return nil, nil, errJoinRow
	}
	r.encoded = encoded
	return append(list, r), rest, nil
}

// StreamValues returns the [plan.Rewriter] for the store of a join of streams.
//
//go:noinline
func StreamValues(first, second run.Format) plan.Rewriter {
	return stores.Editing(func(e *stores.RowEditor) {
		e.Keep(stores.TimestampSize)
		ofFirst := binary.BigEndian.Uint32(e.Keep(4))
		for n := uint32(0); e.HasMore(); n++ {
			e.Keep(8 + 1)
			if n < ofFirst {
				e.ConvertSized(first)
			} else {
				e.ConvertSized(second)
			}
		}
	})
}

// withoutPartner yields the timestamp of each unmatched record in a stored row, and whether the record is from the second stream.
// It doesn't decode the values, and stops early if the row is truncated.
func withoutPartner(stored []byte) iter.Seq2[int64, bool] {
	return func(yield func(timestamp int64, isSecond bool) bool) {
		if len(stored) < stores.TimestampSize+4 {
			return
		}
		ofFirst := int(binary.BigEndian.Uint32(stored[stores.TimestampSize:]))
		rest := stored[stores.TimestampSize+4:]
		for n, ok := 0, true; ok && len(rest) >= joinRecordHeader; n++ {
			isAlone := rest[8] == 0
			if isAlone && !yield(int64(binary.BigEndian.Uint64(rest)), n >= ofFirst) {
				return
			}
			_, rest, ok = stores.CutSized(rest[9:])
		}
	}
}
