package client

import (
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/leatlog/leat/internal/kafka/record"
)

// Fetched is the part of a fetch response that belongs to one partition: whole batches, an error, or
// neither if the reader has reached the end. It is not safe for concurrent use.
type Fetched struct {
	// Partition is the partition that was read, and Cursor the reader for which it was read.
	Partition Partition
	Cursor    *Cursor
	// HighWatermark was the end of the readable records, which is the last stable offset for readers of
	// committed records. It is -1 with an error.
	HighWatermark int64
	// Err is the error that ended the fetching of the partition. Fetching continues only after an
	// [*UnreadableError].
	Err error

	raw     []byte
	from    int64 // leaves out records below
	next    int64 // offset after the last batch
	aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction
	skip    map[int64]struct{} // producers whose current transaction was aborted
	size    int
	// partial has the rest of the first batch in raw, if only a part of that is decoded.
	partial *record.Iterator
	// allRaw and allAborted are raw and aborted before the first Decode, or nil until then.
	allRaw     []byte
	allAborted []kmsg.FetchResponseTopicPartitionAbortedTransaction
}

// End returns the offset after the last batch.
func (f *Fetched) End() int64 { return f.next }

// Done reports whether all batches have been decoded.
func (f *Fetched) Done() bool { return len(f.raw) == 0 }

// Decode appends records to r until r.Bytes reaches limit or all batches are decoded. It decompresses one batch after the
// other, so r can exceed the limit by one batch. It leaves out control batches, records below the requested offset and, for
// readers of committed records, aborted transactions. The records alias the fetched bytes. Reset r before the next call if
// it has reached the limit.
//
// Decode returns an [*UnreadableError] for a damaged batch. Then r contains the records before it and none of its own, and
// the next call continues after it.
func (f *Fetched) Decode(r *Records, limit int) error {
	if f.allRaw == nil {
		f.allRaw, f.allAborted = f.raw, f.aborted
	}
	if f.Done() && r.Next < f.next {
		r.Next = f.next
	}
	for limit = min(limit, partBytes); len(f.raw) > 0 && r.Bytes < limit; {
		b, rest, err := split(f.raw)
		if err != nil { // impossible: wholeBatches checked it
			return fmt.Errorf("client: partition %s: %w", f.Partition, err)
		}
		bytes := r.Bytes
		if err := f.decodeBatch(r, b); err != nil {
			f.raw, r.Bytes = rest, bytes
			return &UnreadableError{Topic: f.Partition.Topic, Partition: f.Partition.Partition, First: max(f.from, b.BaseOffset()), Last: lastOffset(b), Err: err}
		}
		if r.LeaderEpoch = -1; !isOld(b) {
			r.LeaderEpoch = b.LeaderEpoch()
		}
		if f.partial != nil {
			r.Next = r.Records[len(r.Records)-1].Offset + 1
		} else {
			f.raw, r.Next = rest, max(f.from, lastOffset(b)+1)
		}
	}
	return nil
}

// decodeBatch decodes a batch or its next part.
func (f *Fetched) decodeBatch(r *Records, b record.Batch) error {
	switch {
	case f.partial != nil:
	case isOld(b):
		return r.addOld(b, f.from)
	case !f.wanted(b) || b.LastOffset() < f.from:
		return nil
	default:
		f.partial = record.NewIterator(b, maxDecompressBytes)
	}
	err := r.add(f.partial, f.from)
	if !f.partial.More() {
		r.open, f.partial = append(r.open, f.partial), nil
	}
	return err
}

// Rewind makes Decode continue at an offset that it has passed. So a reader can drop records that it cannot process yet,
// and keep only their compressed form. Decoded records must not be used afterwards.
func (f *Fetched) Rewind(offset int64) {
	if f.allRaw != nil {
		f.closePartial()
		f.raw, f.aborted, f.skip, f.from = f.allRaw, f.allAborted, nil, max(f.from, offset)
	}
}

func (f *Fetched) closePartial() {
	if f.partial != nil {
		f.partial.Close()
		f.partial = nil
	}
}

// wanted reports whether the reader gets the records of a batch. It must see all batches in order, because it
// tracks which producers are in an aborted transaction.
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
	f.closePartial()
	f.size, f.raw, f.allRaw = 0, nil, nil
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
	select {
	case q.ready <- struct{}{}:
	default:
	}
}
