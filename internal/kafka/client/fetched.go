package client

import (
	"cmp"
	"fmt"
	"math"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/wake"
)

// Fetched is the part of a fetch response that belongs to one partition: whole batches, an error, or
// neither if the reader has reached the end. It is not safe for concurrent use.
type Fetched struct {
	// Partition is the partition that was read, and Cursor the reader for which it was read.
	Partition Partition
	Cursor    *Cursor
	// HighWatermark is the end of the readable records at the time of the fetch. With ReadCommitted, this is the last
	// stable offset. It is -1 after a fatal error.
	HighWatermark int64
	// LogStart is the partition's first offset at the time of the fetch, or at most 0 if that is unknown.
	LogStart int64
	// Err is set if the fetch failed. Any error other than an [*UnreadableError] stops the cursor.
	Err error

	raw     []byte
	from    int64 // records before this offset are skipped
	next    int64 // offset after the last batch
	aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction
	skip    map[int64]struct{} // producers whose current transaction was aborted
	size    int
	// partial holds the remaining records of the first batch in raw, if that batch is partly decoded.
	partial *record.Iterator
	// pieces holds the next records of the first batch in raw, if that batch was split. incomplete means that more of its
	// records follow the last piece.
	pieces     []record.Batch
	pieceBytes int
	incomplete bool
}

// From returns the offset that was requested. It is beyond the previous End if the [Reset] policy has skipped records.
func (f *Fetched) From() int64 { return f.from }

// End returns the offset after the last batch.
func (f *Fetched) End() int64 { return f.next }

// Done reports whether all batches have been decoded.
func (f *Fetched) Done() bool { return len(f.raw) == 0 }

// Decode appends records to r until r.Bytes reaches limit or all batches are decoded. It decompresses a batch at a
// time, so r can exceed the limit by one batch. It skips control batches, records before the requested offset and,
// with ReadCommitted, aborted transactions. The records alias the fetched bytes. If r has reached the limit, reset it
// before the next call.
//
// If a batch is damaged, Decode returns an [*UnreadableError]. r then holds only the records before that batch, and
// the next call resumes after it.
func (f *Fetched) Decode(r *Records, limit int) error { return f.DecodeWithin(r, limit, math.MaxInt) }

// DecodeWithin decodes records like [Fetched.Decode], but uses only about room bytes for them. It is meant for
// readers that hold on to their records.
//
// A batch of a few kilobytes can expand to many megabytes, and can only be decompressed from the start. If 100 tasks
// each kept such a batch between time slices, the process would run out of memory. If they dropped it, they might
// have to decompress it again for every record. So an oversized batch is decompressed once and recompressed in pieces
// that fit. Only a single large record or a legacy message can exceed room.
func (f *Fetched) DecodeWithin(r *Records, limit, room int) error {
	room = max(room, limit, minRoom)
	if f.Done() && r.Next < f.next {
		r.Next = f.next
	}
	for limit = min(limit, partBytes); len(f.raw) > 0 && r.Bytes < limit; {
		b, rest, err := split(f.raw)
		if err != nil { // impossible: wholeBatches checked it
			return fmt.Errorf("client: partition %s: %w", f.Partition, err)
		}
		bytes := r.Bytes
		if err := f.decodeBatch(r, b, room); err != nil {
			f.raw = rest
			r.Bytes = bytes
			return &UnreadableError{Topic: f.Partition.Topic, Partition: f.Partition.Partition, First: max(f.from, b.BaseOffset()), Last: lastOffset(b), Err: err}
		}
		r.LeaderEpoch = -1
		if !isOld(b) {
			r.LeaderEpoch = b.LeaderEpoch()
		}
		if f.partial != nil || len(f.pieces) > 0 || f.incomplete {
			r.Next = r.Records[len(r.Records)-1].Offset + 1
			f.from = r.Next
		} else {
			f.raw = rest
			r.Next = max(f.from, lastOffset(b)+1)
		}
	}
	return nil
}

// decodeBatch decodes a batch or its next part.
func (f *Fetched) decodeBatch(r *Records, b record.Batch, room int) error {
	if f.partial == nil && len(f.pieces) == 0 {
		if isOld(b) {
			return r.addOld(b, f.from)
		}
		if !f.wanted(b) || b.LastOffset() < f.from {
			return nil
		}
		if err := f.open(b, room); err != nil {
			return err
		}
	}
	if f.partial == nil {
		if len(f.pieces) == 0 { // compaction has removed the records
			return nil
		}
		f.openPiece(room)
	}
	first := len(r.Records)
	err := r.add(f.partial, f.from, min(room, partBytes))
	for i, transactional := first, b.IsTransactional(); i < len(r.Records); i++ {
		r.Records[i].Transactional = transactional
	}
	if !f.partial.More() {
		r.open = append(r.open, f.partial)
		f.partial = nil
	}
	return err
}

const (
	// minRoom keeps pieces large enough to compress well.
	minRoom = 32 << 10
	// maxPiece caps the size of a piece, because the reader's memory allowance may shrink later.
	maxPiece = 128 << 10
	// maxPasses limits how many times an oversized batch is decompressed to split it into pieces. One pass is usually
	// enough. But if the batch repeats a large, incompressible value, each piece needs its own copy, and the pieces may
	// not all fit in memory. Each pass then produces only some of them.
	maxPasses = 8
)

// open decompresses a batch, and splits it into pieces if it is too large for the reader to hold.
func (f *Fetched) open(b record.Batch, room int) (err error) {
	it := record.NewIterator(b, maxDecompressBytes)
	affordable := max(room, 2*len(b))
	f.incomplete = false
	if it.Size() <= affordable || b.Count() == 1 {
		f.partial = fitted(it, room)
		return nil
	}
	defer it.Close()
	var all bool
	f.pieces, all, err = it.Split(b, f.from, min(room/2, maxPiece), max(affordable, it.Size()/maxPasses))
	f.incomplete = !all && err == nil
	for _, piece := range f.pieces {
		f.pieceBytes += len(piece)
	}
	return err
}

func (f *Fetched) openPiece(room int) {
	f.partial = fitted(record.NewIterator(f.pieces[0], maxDecompressBytes), room)
	f.pieceBytes -= len(f.pieces[0])
	f.pieces[0] = nil
	f.pieces = f.pieces[1:]
}

// fitted shrinks the iterator's buffer if the records fit in room bytes but the buffer doesn't.
func fitted(it *record.Iterator, room int) *record.Iterator {
	if it.Size() <= room && it.Memory() > room {
		it.Shrink()
	}
	return it
}

// Memory returns the bytes held by the partly decoded batch, excluding the fetched data.
func (f *Fetched) Memory() (bytes int) {
	if f.partial != nil {
		bytes = f.partial.Memory()
	}
	return bytes + f.pieceBytes
}

// wanted reports whether a batch's records should be delivered. It must be called for every batch in order, because
// it tracks which producers are in an aborted transaction.
func (f *Fetched) wanted(b record.Batch) bool {
	for len(f.aborted) > 0 && f.aborted[0].FirstOffset <= b.LastOffset() {
		if f.skip == nil {
			f.skip = make(map[int64]struct{})
		}
		f.skip[f.aborted[0].ProducerID] = struct{}{}
		f.aborted = f.aborted[1:]
	}
	if b.IsControl() {
		delete(f.skip, b.ProducerID()) // a control batch ends the transaction
		return false
	}
	if !b.IsTransactional() {
		return true
	}
	_, aborted := f.skip[b.ProducerID()]
	return !aborted
}

// Release returns the memory to the fetcher, which then continues to fetch the partition. Decoded records
// must not be used afterwards.
func (f *Fetched) Release() {
	if f.size > 0 {
		f.Cursor.release(f.size)
	}
	if f.partial != nil {
		f.partial.Close()
	}
	f.size = 0
	f.raw = nil
	f.partial = nil
	f.pieces = nil
	f.pieceBytes = 0
}

// Inbox collects the results of fetchers for one goroutine. Create it with [NewInbox].
type Inbox struct {
	mu    sync.Mutex
	list  []*Fetched
	ready chan struct{}
}

// NewInbox returns an empty inbox.
func NewInbox() *Inbox { return &Inbox{ready: make(chan struct{}, 1)} }

// Ready returns a channel that receives a value if something has arrived since the last Take.
func (q *Inbox) Ready() <-chan struct{} { return q.ready }

// Take moves everything from the inbox to the end of dst, oldest first. It drops the results of closed cursors.
func (q *Inbox) Take(dst []*Fetched) []*Fetched {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, f := range q.list {
		if !f.Cursor.closed.Load() {
			dst = append(dst, f)
		}
	}
	clear(q.list)
	q.list = q.list[:0]
	return dst
}

func (q *Inbox) put(f *Fetched) {
	q.mu.Lock()
	q.list = append(q.list, f)
	q.mu.Unlock()
	wake.Up(q.ready)
}

func byFirstOffset(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
	return cmp.Compare(a.FirstOffset, b.FirstOffset)
}
