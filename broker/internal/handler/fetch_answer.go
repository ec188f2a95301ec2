package handler

import (
	"encoding/binary"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/leatlog/leat/broker/internal/log/partition"
	"github.com/leatlog/leat/broker/internal/log/storage"
	"github.com/leatlog/leat/internal/kafka/metadata"
	"github.com/leatlog/leat/internal/kafka/wire"
)

// sendfileFrom is the smallest range, in bytes, that is sent directly from the file. For smaller ranges, copying
// through a buffer is faster.
const sendfileFrom = 64 << 10

// maxPooledBuffer is the size of the largest buffer that is kept for reuse.
const maxPooledBuffer = 1 << 20

// maxCopied limits the total bytes of records buffered in unsent responses. Above the limit, even small ranges stay
// in their files, and the server reads them piece by piece as it sends.
const maxCopied = 8 << 20

// fetchBuffers holds the reusable buffers for one Fetch response.
type fetchBuffers struct {
	body    []byte // encoded response without records
	records []byte // records that were read from files
	cuts    []int
	chunks  []wire.Chunk
	slices  []storage.Slice // released after the response was sent
	release func()
	copied  *atomic.Int64 // the counter that cap(records) was added to, or nil
}

// logRange is a range of a log file that is sent directly.
type logRange storage.Slice

var _ wire.File = (*logRange)(nil)

func (r *logRange) ReadAt(p []byte, at int64) (int, error) { return r.File.ReadAt(p, at) }
func (r *logRange) Fd() (uintptr, bool)                    { return r.File.Fd() }
func (r *logRange) Unreadable()                            { storage.Slice(*r).Failed() }

var fetchBuffersPool sync.Pool

func newFetchBuffers() *fetchBuffers {
	if b, ok := fetchBuffersPool.Get().(*fetchBuffers); ok {
		return b
	}
	b := new(fetchBuffers)
	b.release = b.free
	return b
}

// free releases the log slices and returns the buffers to the pool.
func (b *fetchBuffers) free() {
	for i := range b.slices {
		b.slices[i].Release()
	}
	if b.copied != nil {
		b.copied.Add(-int64(cap(b.records)))
		b.copied = nil
	}
	clear(b.slices)
	clear(b.chunks)
	b.body = b.body[:0]
	b.cuts = b.cuts[:0]
	b.chunks = b.chunks[:0]
	b.slices = b.slices[:0]
	b.records = b.records[:0]
	if cap(b.records) > maxPooledBuffer {
		b.records = nil
	}
	if cap(b.body) > maxPooledBuffer {
		b.body = nil
	}
	fetchBuffersPool.Put(b)
}

// releaseItems releases the ranges of log files that the items hold.
func releaseItems(items []fetchItem) {
	for i := range items {
		if r := &items[i].result; r.Slice.Size > 0 {
			r.Slice.Release()
			r.Slice = storage.Slice{}
		}
	}
}

// answer sends the response. The op must not be used afterwards.
func (op *fetchOp) answer() {
	b := newFetchBuffers()
	items := op.items
	head := fetchHead{version: op.body.Version}
	if op.session.err == nil {
		b.readSmall(items, &op.h.copied)
		items = op.h.sessions.close(&op.session, items, op.body.Version >= 13, op.h.Now())
	}
	op.h.sessions.tidy(&op.session)
	head.err = op.session.err
	if head.err != nil {
		items = nil
	} else {
		head.sessionID = op.session.sessionID
		head.brokers = op.leaders(items)
	}
	b.body, b.cuts = appendFetchResponse(b.body, &head, items, b.cuts)
	b.assemble(items)
	throttle := op.request.ThrottleMillis
	if t, ok := op.h.throttle(metadata.FetchQuota, op.request); ok {
		size := 0
		for i := range b.chunks {
			size += b.chunks[i].Len()
		}
		throttle = max(throttle, t.charge(size))
	}
	binary.BigEndian.PutUint32(b.body, uint32(throttle)) // the throttle time is the first field
	clear(op.items)
	*op.pooled = op.items[:0]
	itemsPool.Put(op.pooled)
	op.respond(wire.Response{Chunks: b.chunks, Release: b.release})
}

// leaders returns the new leaders' endpoints for items whose leadership has moved.
func (op *fetchOp) leaders(items []fetchItem) []endpoint {
	var ids []int32
	if op.body.Version >= 16 {
		for i := range items {
			if movedLeader(items[i].result.Err) {
				ids = append(ids, items[i].leaderID)
			}
		}
	}
	if ids == nil {
		return nil
	}
	return endpointsOf(op.h.Image(), op.request, ids)
}

// readSmall fills b.records with the ranges that won't be sent directly from their files. If copied is non-nil, the
// read is skipped when it would exceed maxCopied or maxPooledBuffer.
func (b *fetchBuffers) readSmall(items []fetchItem, copied *atomic.Int64) {
	total := 0
	for i := range items {
		if r := &items[i].result; small(&r.Slice) {
			total += r.Slice.Size
		}
	}
	if size := int64(max(total, cap(b.records))); copied != nil && (copied.Add(size) > maxCopied || size > maxPooledBuffer) {
		copied.Add(-size)
		b.records = nil
		return
	}
	b.copied = copied
	if cap(b.records) < total {
		b.records = make([]byte, 0, total)
	}
	for i := range items {
		r := &items[i].result
		if !small(&r.Slice) {
			continue
		}
		var err error
		at := len(b.records)
		b.records, err = r.Slice.AppendTo(b.records)
		if err != nil {
			r.Slice.Failed()
			r.Slice.Release()
			*r = partition.ReadResult{Err: kerr.KafkaStorageError, DivergingEpoch: -1}
			continue
		}
		items[i].records = b.records[at:]
	}
}

// small reports whether s should be copied through memory, because it is short or its file has no descriptor.
func small(s *storage.Slice) bool {
	if s.Size == 0 {
		return false
	}
	if s.Size < sendfileFrom {
		return true
	}
	_, sendable := s.File.Fd()
	return !sendable
}

// assemble builds the response's chunks by interleaving the encoded body with the records.
func (b *fetchBuffers) assemble(items []fetchItem) {
	at, cut := 0, 0
	for i := range items {
		r := &items[i].result
		if r.Slice.Size == 0 {
			continue
		}
		b.chunks = append(b.chunks, wire.Chunk{Bytes: b.body[at:b.cuts[cut]]})
		at = b.cuts[cut]
		cut++
		if records := items[i].records; records != nil {
			b.chunks = append(b.chunks, wire.Chunk{Bytes: records})
			r.Slice.Release()
		} else {
			b.slices = append(b.slices, r.Slice)
			b.chunks = append(b.chunks, wire.Chunk{File: (*logRange)(&b.slices[len(b.slices)-1]), Position: r.Slice.Position, Size: r.Slice.Size})
		}
		r.Slice = storage.Slice{}
	}
	b.chunks = append(b.chunks, wire.Chunk{Bytes: b.body[at:]})
}
