// Package intake turns what a [client.Fetcher] fetches into chunks of decoded records, for workers, standbys and global tables.
package intake

import (
	"errors"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/engine/worker"
)

// chunkBytes returns the target size of a decoded chunk. Chunks are smaller if many partitions share the fetcher's
// buffer.
func chunkBytes(share int) int { return min(256<<10, max(2<<10, share/4)) }

// spareRecords pools the buffers of processed chunks, so that an idle feed holds no memory.
var spareRecords = sync.Pool{New: func() any { return new(client.Records) }}

// Intake fetches partitions and passes the results to their feeds. An Intake and its feeds must be used from a single
// goroutine.
type Intake struct {
	fetcher *client.Fetcher
	judge   Judge
	inbox   *client.Inbox
	feeds   map[*client.Cursor]*Feed
	fetched []*client.Fetched // scratch buffer for Take
}

// Judge decides what happens to unreadable batches.
type Judge interface {
	// Unreadable reports whether a reader may skip a batch. If it returns false and no error, the reader pauses and
	// refetches the batch. Unreadable must not block.
	Unreadable(reader any, damage *client.UnreadableError) (skip bool, err error)
	// Passed is called when a reader is no longer waiting at an unreadable batch.
	Passed(reader any)
}

// refetchBackoff gives the pauses before refetching an unreadable batch.
var refetchBackoff = pause.Backoff{First: 250 * time.Millisecond, Longest: 5 * time.Second}

// New returns an intake without feeds.
func New(fetcher *client.Fetcher, judge Judge) *Intake {
	return &Intake{fetcher: fetcher, judge: judge, inbox: client.NewInbox(), feeds: make(map[*client.Cursor]*Feed)}
}

// Ready receives a value if Take has something to do.
func (in *Intake) Ready() <-chan struct{} { return in.inbox.Ready() }

// Add starts fetching p at offset from. topic is the expected topic ID. Several feeds may read the same partition.
func (in *Intake) Add(p client.Partition, topic [16]byte, from int64, reset client.Reset) *Feed {
	f := &Feed{intake: in, Partition: p, next: from, fetchedUntil: from, cursor: in.fetcher.OpenOf(topic, p, from, reset, in.inbox)}
	in.feeds[f.cursor] = f
	return f
}

// Take passes fetched records to their feeds.
func (in *Intake) Take() {
	in.fetched = in.inbox.Take(in.fetched[:0])
	for i, f := range in.fetched {
		in.fetched[i] = nil
		feed := in.feeds[f.Cursor]
		feed.backlog = append(feed.backlog, f)
	}
}

// Close closes all feeds.
func (in *Intake) Close() {
	for _, f := range in.feeds {
		f.Close()
	}
	in.Take()
}

// Feed decodes the fetched records of a partition in chunks, whose memory it reuses. It implements [worker.Feed].
type Feed struct {
	Partition client.Partition
	// End is the end of the partition at the last fetch that was decoded.
	End int64

	intake  *Intake
	cursor  *client.Cursor
	next    int64         // offset after the last chunk
	pause   time.Duration // current backoff for an unreadable batch, or 0
	backlog []*client.Fetched
	inUse   []*client.Fetched // kept alive because the decoded records point into them
	records *client.Records   // nil without a chunk
	held    int               // bytes used by the decoded records and any partly decoded batch
	share   int               // this feed's share of the fetch buffer at the last decode
	chunk   worker.Chunk
	// fetchedUntil is the offset at which the next fetch should begin.
	fetchedUntil int64
	// unreadable is set if the batch after the current chunk can't be read.
	unreadable *client.UnreadableError
}

// Next implements worker.Feed.
func (f *Feed) Next() (*worker.Chunk, error) {
	moved, err := f.decode()
	switch {
	case err != nil:
		return nil, err
	case f.unreadable != nil && len(f.records.Records) == 0:
		return f.meetDamage()
	case !moved:
		f.Release()
		return nil, nil
	}
	if f.records.Next > f.next {
		f.endWait()
	}
	f.next = f.records.Next
	r := f.records
	f.chunk.Records = r.Records
	f.chunk.Next = r.Next
	f.chunk.LeaderEpoch = r.LeaderEpoch
	f.chunk.CaughtUp = len(f.backlog) == 0 && r.Next >= f.End
	return &f.chunk, nil
}

// meetDamage either skips an unreadable batch or schedules a refetch. In both cases it drops everything fetched after
// the batch. Fetching that data again also refreshes the list of aborted transactions, which matters if the damaged
// batch was a transaction marker.
func (f *Feed) meetDamage() (*worker.Chunk, error) {
	in := f.intake
	damage := f.unreadable
	f.next = max(f.next, f.records.Next)
	skip, err := in.judge.Unreadable(f, damage)
	if err != nil {
		return nil, err
	}
	f.discard()
	f.pause = refetchBackoff.Next(f.pause)
	if skip {
		f.next = damage.Last + 1
		f.pause = 0
	}
	f.fetchedUntil = f.next
	f.cursor = f.cursor.Reopen(f.next, f.pause)
	in.feeds[f.cursor] = f
	if !skip {
		return nil, nil
	}
	f.chunk = worker.Chunk{Next: f.next, LeaderEpoch: -1}
	return &f.chunk, nil
}

func (f *Feed) endWait() {
	if f.pause > 0 {
		f.pause = 0
		f.intake.judge.Passed(f)
	}
}

// decode decodes the next records, up to a batch that cannot be read. moved reports whether there was something to decode.
func (f *Feed) decode() (moved bool, err error) {
	f.Release()
	if len(f.backlog) == 0 && f.unreadable == nil {
		return false, nil
	}
	f.records = spareRecords.Get().(*client.Records)
	f.records.Reset()
	defer f.hold()
	f.share = f.intake.fetcher.Share()
	want, room := chunkBytes(f.share), f.intake.fetcher.Room()
	for len(f.backlog) > 0 && f.records.Bytes < want && f.unreadable == nil {
		first := f.backlog[0]
		moved = true
		if err = first.Err; err == nil {
			f.noteOffsets(first)
			err = first.DecodeWithin(f.records, want, room)
		}
		if err != nil && !errors.As(err, &f.unreadable) {
			return moved, err
		}
		if first.Done() {
			f.inUse = append(f.inUse, first)
			f.backlog[0] = nil
			f.backlog = f.backlog[1:]
		}
	}
	return moved, nil
}

// noteOffsets records where the partition begins and ends, and whether retention or compaction has overtaken the feed.
func (f *Feed) noteOffsets(fetched *client.Fetched) {
	f.End = fetched.HighWatermark
	f.chunk.Start = fetched.LogStart
	if fetched.From() > f.fetchedUntil {
		if f.chunk.SkippedTo == 0 {
			f.chunk.SkippedFrom = f.fetchedUntil
		}
		f.chunk.SkippedTo = fetched.From()
	}
	if isNew := fetched.End() != f.fetchedUntil; isNew && !f.chunk.IsCompacted {
		f.chunk.CompactedFrom, f.chunk.IsCompacted = fetched.FirstGap()
	}
	f.fetchedUntil = fetched.End()
}

// hold tells the fetcher how much memory the feed needs now.
func (f *Feed) hold() {
	held := 0
	if r := f.records; r != nil {
		held = r.Bytes + (cap(r.Records)-len(r.Records))*record.RecordMemory
	}
	if len(f.backlog) > 0 {
		held += f.backlog[0].Memory()
	}
	if held != f.held {
		f.intake.fetcher.Hold(held - f.held)
		f.held = held
	}
}

// Large implements [worker.CompactFeed].
func (f *Feed) Large() bool { return f.records != nil && f.records.Bytes > f.share }

// Release implements [worker.CompactFeed].
func (f *Feed) Release() {
	if f.records != nil {
		f.records.Reset()
		spareRecords.Put(f.records)
		f.records = nil
		f.chunk = worker.Chunk{}
	}
	f.hold()
	for _, used := range f.inUse {
		used.Release()
	}
	clear(f.inUse)
	f.inUse = f.inUse[:0]
}

// Close stops the fetching and releases the memory of the feed.
func (f *Feed) Close() {
	f.cursor.Close()
	f.endWait()
	f.discard()
}

// discard forgets the cursor and all that it has fetched.
func (f *Feed) discard() {
	delete(f.intake.feeds, f.cursor)
	f.unreadable = nil
	f.inUse = append(f.inUse, f.backlog...)
	f.backlog = nil
	f.Release()
}
