package replay

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"hash/fnv"
	"iter"
	"slices"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/varint"
	"github.com/leatlog/leat/state"
)

// row is a result of the deployed app or of the replay.
type row struct {
	plan.Record
	// provisional is set for a result of a window that is still open in the replay.
	provisional bool
	// Rows are sorted by id. Rows with the same group are candidates for pairing. Stream records with the same id are
	// identical. See [rows] for the layout.
	id, group []byte
	// decoded caches the decoded value. It is nil until first needed.
	decoded *any
}

// rows sorts one side's results by writing them to a store with these keys:
//
//	table row        | 0 | key |
//	stream record    | 1 | timestamp | key | value hash | sequence number |
//
// The store therefore keeps a table's last record per key, but every record of a stream. A stream record's id omits
// the sequence number, and its group also omits the hash. A record without a key is always treated as a stream
// record. Each stored value is the provisional flag, followed by a one-record batch.
type rows struct {
	store   state.Engine
	table   bool
	batch   state.Batch
	builder *record.Builder
	count   uint64
	// key and value are reusable buffers.
	key, value []byte
	// err is the error, if any, that ended the last iteration.
	err error
}

const hashSize, sequenceSize = 16, 8

func (s *scratch) newRows(ctx context.Context, table bool) (*rows, error) {
	store, err := s.open(ctx)
	return &rows{store: store, table: table, builder: record.NewBuilder(record.CodecNone)}, err
}

func (s *rows) add(r *plan.Record, provisional bool) error {
	s.count++
	if s.table && r.Key != nil {
		s.key = append(append(s.key[:0], 0), r.Key...)
	} else {
		s.key = binary.BigEndian.AppendUint64(append(s.key[:0], 1), uint64(r.Timestamp))
		s.key = append(binary.AppendUvarint(append(s.key, byte(varint.Bool(r.Key == nil))), uint64(len(r.Key))), r.Key...)
		hash := fnv.New128a()
		hash.Write([]byte{byte(varint.Bool(r.Value == nil))})
		hash.Write(r.Value)
		s.key = binary.BigEndian.AppendUint64(hash.Sum(s.key), s.count)
	}
	s.builder.Reset()
	s.builder.Append(r.Timestamp, r.Key, r.Value, r.Headers)
	s.value = s.builder.Build(append(s.value[:0], byte(varint.Bool(provisional))))
	s.batch.Put(s.key, s.value)
	if s.batch.Bytes() < batchBytes {
		return nil
	}
	return s.flush()
}

func (s *rows) flush() error {
	defer s.batch.Reset()
	return s.store.Apply(&s.batch)
}

// all returns the rows in order, until ctx ends. The caller can keep them. Check err afterwards.
func (s *rows) all(ctx context.Context) iter.Seq[*row] {
	return func(yield func(*row) bool) {
		err := s.store.Scan(nil, nil, false, func(key, value []byte) bool {
			var records []plan.Record
			records, s.err = appendRecords(nil, bytes.Clone(value[1:]))
			s.err = cmp.Or(s.err, ctx.Err())
			if s.err != nil {
				return false
			}
			r := &row{Record: records[0], provisional: value[0] == 1, id: bytes.Clone(key)}
			r.group = r.id
			if !r.ofTable() {
				r.group = r.id[:len(key)-sequenceSize-hashSize]
				r.id = r.id[:len(key)-sequenceSize]
			}
			return yield(r)
		})
		if err != nil {
			s.err = err
		}
	}
}

func (r *row) ofTable() bool { return r.id[0] == 0 }

// exists reports whether r is a result, meaning that it is neither nil nor a deleted table row.
func (r *row) exists() bool { return r != nil && (r.Value != nil || !r.ofTable()) }

// maxUnmatched limits how many stream records with the same time and key are buffered while waiting for an inexact
// match. An inexact match has different bytes, but is equal after decoding or within the tolerance.
const maxUnmatched = 1000

// match merges both sides' sorted rows and calls pair for each result. If one side lacks
// the result, its argument is nil. Streams are compared as multisets: equal records are paired first, and then any
// leftovers with the same time and key.
func match(deployed, replayed iter.Seq[*row], equal func(a, b *row) bool, pair func(deployed, replayed *row)) {
	nextOld, stopOld := iter.Pull(deployed)
	defer stopOld()
	nextNew, stopNew := iter.Pull(replayed)
	defer stopNew()
	var group []byte
	var olds, news []*row // the current group's unpaired rows
	a, _ := nextOld()
	b, _ := nextNew()
	for a != nil || b != nil {
		var old, replay *row
		if b == nil || (a != nil && bytes.Compare(a.id, b.id) <= 0) {
			old = a
		}
		if a == nil || (b != nil && bytes.Compare(b.id, a.id) <= 0) {
			replay = b
		}
		if next := cmp.Or(old, replay).group; !bytes.Equal(next, group) || max(len(olds), len(news)) >= maxUnmatched {
			matchRest(olds, news, equal, pair)
			group = next
			olds = nil
			news = nil
		}
		switch {
		case old == nil:
			news = append(news, replay)
		case replay == nil:
			olds = append(olds, old)
		default:
			pair(old, replay)
		}
		if old != nil {
			a, _ = nextOld()
		}
		if replay != nil {
			b, _ = nextNew()
		}
	}
	matchRest(olds, news, equal, pair)
}

// matchRest pairs the rows of a group whose bytes differ.
func matchRest(olds, news []*row, equal func(a, b *row) bool, pair func(deployed, replayed *row)) {
	var unequal []*row
	for _, old := range olds {
		i := slices.IndexFunc(news, func(replay *row) bool { return equal(old, replay) })
		if i < 0 {
			unequal = append(unequal, old)
			continue
		}
		pair(old, news[i])
		news = slices.Delete(news, i, i+1)
	}
	both := max(len(unequal), len(news))
	unequal, news = append(unequal, make([]*row, both-len(unequal))...), append(news, make([]*row, both-len(news))...)
	for i := range both {
		pair(unequal[i], news[i])
	}
}
