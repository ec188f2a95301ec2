package task

import (
	"math"
	"slices"
	"sort"

	"github.com/leatlog/leat/internal/plan"
)

// fetchBuffer holds the fetched records of one partition that its input has not read yet, in offset order.
//
// The records are borrowed from the task's owner, which reuses their memory for the next chunk. So the buffer asks for
// another chunk only when it holds no borrowed record.
type fetchBuffer struct {
	records []plan.Record
	// end is the offset at which the next chunk starts.
	end int64
	// limit is the offset from which records are ignored, or noLimit.
	limit int64
	// leaderEpoch is the leader epoch of the last chunk, or noEpoch.
	leaderEpoch int32
	// caughtUp is set if the partition had no further records at the last fetch.
	caughtUp bool
	// retained is set while records consists of the copies that retain has made.
	retained bool
	// emptySince is the wall time at which the buffer last ran out of records.
	emptySince int64
	// announcedUntil is the offset before which the prefetcher has seen the records.
	announcedUntil int64

	wallTime func() int64
	effort   *effort
}

const (
	noLimit = math.MaxInt64
	noEpoch = -1
)

// effort counts what the current call of [Task.Process] has done. All buffers of a task share one.
type effort struct {
	// steps is the number of records that were processed, sorted or skipped, plus one for any other progress. The
	// owner goes to sleep when it is 0.
	steps int
	// needsChunk is set when a buffer starts asking for its next chunk. Process then returns to the owner.
	needsChunk bool
}

// seek discards the records, and expects the next chunk at an offset.
func (b *fetchBuffer) seek(offset int64) {
	*b = fetchBuffer{
		end:         offset,
		limit:       noLimit,
		leaderEpoch: noEpoch,
		emptySince:  b.emptySince,
		wallTime:    b.wallTime,
		effort:      b.effort,
	}
}

func (b *fetchBuffer) isEmpty() bool { return len(b.records) == 0 }

// reachedLimit reports whether the buffer has received all records that it will ever accept.
func (b *fetchBuffer) reachedLimit() bool { return b.end >= b.limit }

// wantsChunk reports whether add may be called.
func (b *fetchBuffer) wantsChunk() bool {
	if b.reachedLimit() {
		return false
	}
	return b.isEmpty() || b.retained
}

// offset returns the offset of the first unread record, whether or not it has been fetched.
func (b *fetchBuffer) offset() int64 {
	if b.isEmpty() {
		return b.end
	}
	return b.records[0].Offset
}

// first returns up to n unread records.
func (b *fetchBuffer) first(n int) []plan.Record { return b.records[:min(n, len(b.records))] }

// add appends a chunk that ends before an offset. The chunk can be empty, for example after a transaction marker.
func (b *fetchBuffer) add(chunk []plan.Record, end int64, leaderEpoch int32) {
	b.caughtUp = false
	b.leaderEpoch = leaderEpoch
	if end > b.limit {
		chunk = recordsBefore(chunk, b.limit)
		end = b.limit
	}
	if len(chunk) == 0 {
		b.end = max(b.end, end)
		return
	}
	if b.retained {
		chunk = slices.Concat(b.records, chunk)
		b.retained = false
	}
	b.records = chunk
	b.end = end
}

// skip removes the first n records.
func (b *fetchBuffer) skip(n int) {
	b.effort.steps += n
	b.records = b.records[n:]
	if b.isEmpty() {
		b.records = nil // lets the garbage collector free the chunk
		b.retained = false
		b.emptySince = b.wallTime()
		b.effort.needsChunk = true
	}
}

// retain copies the remaining records and asks for the next chunk, so that an input can look at the following records
// without consuming these.
func (b *fetchBuffer) retain() {
	if b.retained {
		return
	}
	b.records = slices.Clone(b.records)
	for i := range b.records {
		b.records[i] = plan.CloneRecord(b.records[i])
	}
	b.retained = true
	b.effort.steps++
	b.effort.needsChunk = true
}

// recordsBefore returns the records whose offsets are less than end.
func recordsBefore(records []plan.Record, end int64) []plan.Record {
	n := sort.Search(len(records), func(i int) bool { return records[i].Offset >= end })
	return records[:n]
}
