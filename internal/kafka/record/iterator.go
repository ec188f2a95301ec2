package record

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
)

// minRecordSize is the size of a record with neither key, value nor headers.
const minRecordSize = 7

// MaxRecordsBytes is the largest decompressed batch size that every reader supports. The broker rejects larger
// batches regardless of its settings.
const MaxRecordsBytes = 256 << 20

// Record is a record with its raw key and value. A nil key, value or header value represents null.
//
// The slices alias the buffer that the record was read from. Each function that provides a record documents how long
// it stays valid, which is often just for one call. Copy anything you want to keep.
type Record struct {
	// Offset is the offset in the partition. Producers ignore it.
	Offset int64
	// Timestamp is in milliseconds since the Unix epoch.
	Timestamp  int64
	Key, Value []byte
	Headers    []Header
	// Transactional is set by a fetcher if the record was written in a transaction. Producers ignore it.
	Transactional bool
}

// Header is a name and a value that belong to a record. It is the same type as topology.Header.
type Header = struct {
	Key   string
	Value []byte
}

// Iterator reads the records of one batch. It is not safe for concurrent use.
type Iterator struct {
	baseOffset, lastDelta int64
	timestamp             int64 // the base timestamp or, with appendTime, every record's timestamp
	appendTime            bool
	buffer                *[]byte // pooled memory for decompressed records, or nil
	rest                  []byte
	left                  int32 // number of unread records
	previous              int64 // offset delta of the previous record
	record                Record
	headers               []Header
	names                 map[string]string // interned header keys, to avoid allocating them for each record
	err                   error
}

var iterators = sync.Pool{New: func() any { return new(Iterator) }}

// NewIterator opens a batch and decompresses its records, up to limit bytes. Errors are reported by [Iterator.Err].
// Always call [Iterator.Close], even after an error.
func NewIterator(b Batch, limit int) *Iterator {
	it := iterators.Get().(*Iterator)
	it.baseOffset = b.BaseOffset()
	it.lastDelta = int64(b.LastOffsetDelta())
	it.timestamp = b.BaseTimestamp()
	if b.IsLogAppendTime() {
		it.appendTime = true
		it.timestamp = b.MaxTimestamp()
	}
	it.left = b.Count()
	it.previous = -1
	if b.Codec() == CodecNone || len(b.Records()) == 0 {
		it.rest = b.Records()
		return it
	}
	it.buffer = buffers.Get().(*[]byte)
	*it.buffer, it.err = Decompress((*it.buffer)[:0], b.Codec(), b.Records(), limit)
	it.rest = *it.buffer
	return it
}

// Next reads the next record. It returns false after the last one and on an error.
func (it *Iterator) Next() bool {
	it.headers = it.headers[:0]
	return it.next(&it.record)
}

// Check validates the remaining records without consuming them.
func (it *Iterator) Check() error {
	rest := it.rest
	left := it.left
	previous := it.previous
	for it.Next() {
	}
	it.rest = rest
	it.left = left
	it.previous = previous
	return it.err
}

// The sizes of the [Record] and [Header] structs, excluding the bytes they point to.
const (
	RecordMemory = 96
	HeaderMemory = 40
)

// AppendTo decodes the next records and appends them to dst, skipping offsets below from. It stops once the records
// take up limit bytes, not counting keys and values, and returns the memory used. Headers are valid until the next
// call, and everything else until Close.
//
// The first call validates the whole batch, even beyond the limit. On error, dst is returned unchanged.
func (it *Iterator) AppendTo(dst []Record, from int64, limit int) (all []Record, memory int, err error) {
	n := len(dst)
	first := it.previous < 0
	all = slices.Grow(dst, min(int(max(it.left, 0)), len(it.rest)/minRecordSize, limit/RecordMemory+1)+1)
	all = all[:cap(all)]
	it.headers = it.headers[:0]
	for memory < limit && it.next(&all[n]) {
		if r := &all[n]; r.Offset >= from {
			n, memory = n+1, memory+RecordMemory+len(r.Headers)*HeaderMemory
		} else {
			it.headers = it.headers[:0]
		}
	}
	if first && memory >= limit {
		it.headers = nil // so that Check doesn't overwrite the returned records' headers
		_ = it.Check()
	}
	if it.err != nil {
		return dst, 0, it.err
	}
	return all[:n], memory, nil
}

// More reports whether records are left.
func (it *Iterator) More() bool { return it.left > 0 && it.err == nil }

// Memory returns the size of the buffer with the decompressed records.
func (it *Iterator) Memory() int {
	if it.buffer == nil {
		return 0
	}
	return cap(*it.buffer)
}

func (it *Iterator) next(r *Record) bool {
	if it.err != nil {
		return false
	}
	if it.left <= 0 {
		if len(it.rest) > 0 || it.left < 0 {
			it.err = fmt.Errorf("%w: %d bytes after the last record", ErrCorrupt, len(it.rest))
		}
		return false
	}
	it.left--
	it.err = it.decode(r)
	return it.err == nil
}

// Record returns the current record. Its headers are valid until the next call of Next, its other
// fields until Close. Keys and values of uncompressed batches stay valid as long as the batch.
func (it *Iterator) Record() *Record { return &it.record }

// Err returns the error that stopped the iterator, or nil. It wraps [ErrCorrupt], [ErrCodec] or
// [ErrTooLarge].
func (it *Iterator) Err() error { return it.err }

// Close returns the memory of the iterator to a pool.
func (it *Iterator) Close() {
	if it.buffer != nil {
		putBuffer(it.buffer)
	}
	headers := it.headers[:cap(it.headers)]
	if len(headers) > maxHeaders {
		headers = nil
	}
	clear(headers)
	*it = Iterator{headers: headers[:0], names: it.names}
	iterators.Put(it)
}

// Iterate calls visit with each record and stops at the first error. The record is valid during
// the call only. The decompressed records may have up to [MaxRecordsBytes] bytes.
func (b Batch) Iterate(visit func(*Record) error) error {
	it := NewIterator(b, MaxRecordsBytes)
	defer it.Close()
	for it.Next() {
		if err := visit(it.Record()); err != nil {
			return err
		}
	}
	return it.Err()
}

func (it *Iterator) decode(r *Record) error {
	length, n := varint(it.rest)
	if n == 0 || length < 1 || length > int64(len(it.rest)-n) {
		return fmt.Errorf("%w: a record of %d bytes in the last %d bytes", ErrCorrupt, length, len(it.rest)-n)
	}
	b := it.rest[n+1 : n+int(length)] // skip the attributes byte, which is unused
	it.rest = it.rest[n+int(length):]
	timestampDelta, n := varint(b)
	offsetDelta, m := varint(b[n:])
	var ok bool
	r.Key, b, ok = nullable(b[n+m:])
	if ok {
		r.Value, b, ok = nullable(b)
	}
	if ok && (len(b) != 1 || b[0] != 0) { // a single zero byte means no headers
		r.Headers, ok = it.decodeHeaders(b)
	} else {
		r.Headers = nil
	}
	if n == 0 || m == 0 || !ok {
		return fmt.Errorf("%w: the fields of a record do not fit its size of %d bytes", ErrCorrupt, length)
	}
	if offsetDelta <= it.previous || offsetDelta > it.lastDelta {
		return fmt.Errorf("%w: offset delta %d after %d in a batch that ends with %d", ErrCorrupt, offsetDelta, it.previous, it.lastDelta)
	}
	it.previous = offsetDelta
	r.Offset = it.baseOffset + offsetDelta
	r.Timestamp = it.timestamp
	if !it.appendTime {
		r.Timestamp += timestampDelta
	}
	return nil
}

// decodeHeaders reads the headers. It returns false if they do not fill b exactly.
func (it *Iterator) decodeHeaders(b []byte) ([]Header, bool) {
	count, n := varint(b)
	b = b[n:]
	if n == 0 || count < 0 || count > int64(len(b)/2) { // a header has at least two bytes
		return nil, false
	}
	if int(count) > cap(it.headers)-len(it.headers) {
		// Start a new block, because earlier records still point into the old one. Growing it would keep two copies of their
		// headers alive.
		it.headers = make([]Header, 0, max(int(count), min(2*cap(it.headers), maxHeaders)))
	}
	start := len(it.headers)
	for range count {
		var key, value []byte
		var ok bool
		if key, b, ok = nullable(b); !ok || key == nil {
			return nil, false
		}
		if value, b, ok = nullable(b); !ok {
			return nil, false
		}
		it.headers = append(it.headers, Header{Key: it.name(key), Value: value})
	}
	return it.headers[start:len(it.headers):len(it.headers)], len(b) == 0
}

// Header keys tend to repeat, so an iterator interns up to maxNames keys of at most maxNameBytes each.
const (
	maxHeaders   = 1024 // largest header buffer kept for reuse
	maxNames     = 256
	maxNameBytes = 64
)

// name returns b as an interned string.
func (it *Iterator) name(b []byte) string {
	if s, ok := it.names[string(b)]; ok {
		return s
	}
	s := string(b)
	if len(b) <= maxNameBytes {
		if it.names == nil || len(it.names) >= maxNames {
			it.names = make(map[string]string)
		}
		it.names[s] = s
	}
	return s
}

// varint reads a zigzag varint. Its width is 0 if b does not begin with one. It is faster than
// [binary.Varint], which matters because each record has at least seven.
func varint(b []byte) (v int64, width int) {
	var u uint64
	for i, c := range b {
		if i == binary.MaxVarintLen64-1 && c > 1 {
			break // more than 64 bits
		}
		u |= uint64(c&0x7f) << (7 * i)
		if c < 0x80 {
			return int64(u>>1) ^ -int64(u&1), i + 1
		}
	}
	return 0, 0
}

// nullable reads a length-prefixed byte string. A negative length means null.
func nullable(b []byte) (field, rest []byte, ok bool) {
	length, n := varint(b)
	if n == 0 || length > int64(len(b)-n) {
		return nil, nil, false
	}
	if length < 0 {
		return nil, b[n:], true
	}
	end := n + int(length)
	return b[n:end:end], b[end:], true
}
