// Package intake turns what a [client.Fetcher] fetches into chunks of decoded records, for workers, standbys and global tables.
package intake

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/stream/internal/worker"
)

// chunkBytes returns the memory up to which a feed decodes further batches. It is smaller if many partitions share the
// buffer of the fetcher.
func (in *Intake) chunkBytes() int { return min(256<<10, max(2<<10, in.fetcher.Share()/4)) }

// spareRecords has the memory of chunks that are processed, so that a feed without a chunk needs none.
var spareRecords = sync.Pool{New: func() any { return new(client.Records) }}

// Intake fetches partitions and passes the results to their feeds. One goroutine uses it, and all of its feeds.
type Intake struct {
	fetcher *client.Fetcher
	skipped func(topic string, first, last int64, err error)
	inbox   *client.Inbox
	feeds   map[*client.Cursor]*Feed
	fetched []*client.Fetched // reused
}

// New returns an intake without feeds. If skipped is not nil, the feeds of AddState skip records that cannot be read, and
// report them there.
func New(fetcher *client.Fetcher, skipped func(topic string, first, last int64, err error)) *Intake {
	return &Intake{fetcher: fetcher, skipped: skipped, inbox: client.NewInbox(), feeds: make(map[*client.Cursor]*Feed)}
}

// Ready receives a value if Take has something to do.
func (in *Intake) Ready() <-chan struct{} { return in.inbox.Ready() }

// Add starts to fetch a partition from an offset of the topic with this id. Other feeds can read the same partition.
func (in *Intake) Add(p client.Partition, topic [16]byte, from int64, reset client.Reset) *Feed {
	f := &Feed{intake: in, Partition: p, cursor: in.fetcher.OpenOf(topic, p, from, reset, in.inbox)}
	in.feeds[f.cursor] = f
	return f
}

// AddState is Add for changelogs and global tables, which have no error policy for records that cannot be read.
func (in *Intake) AddState(p client.Partition, topic [16]byte, from int64, reset client.Reset) *Feed {
	f := in.Add(p, topic, from, reset)
	f.state = true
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
	state   bool // see AddState
	backlog []*client.Fetched
	inUse   []*client.Fetched // records aliases their bytes
	records *client.Records   // nil without a chunk
	held    int               // memory of records
	chunk   worker.Chunk
	// unreadable is the error of the records after the chunk. The next call of Next returns it.
	unreadable *client.UnreadableError
}

// Next implements worker.Feed.
func (f *Feed) Next() (*worker.Chunk, error) {
	moved, err := f.decode()
	switch damage := f.unreadable; {
	case err != nil:
		return nil, err
	case damage != nil && len(f.records.Records) == 0:
		f.unreadable = nil
		if !f.state {
			return nil, damage
		}
		if f.intake.skipped == nil {
			return nil, fmt.Errorf("%w: set Config.AcceptLostRecords to continue without them", damage)
		}
		f.intake.skipped(damage.Topic, damage.First, damage.Last, damage)
		f.records.Next, f.records.LeaderEpoch = damage.Last+1, -1
	case !moved:
		f.release()
		return nil, nil
	}
	r := f.records
	f.chunk = worker.Chunk{Records: r.Records, Next: r.Next, LeaderEpoch: r.LeaderEpoch, CaughtUp: len(f.backlog) == 0 && r.Next >= f.End}
	return &f.chunk, nil
}

// decode decodes the next records, up to a batch that cannot be read. moved reports whether there was something to decode.
func (f *Feed) decode() (moved bool, err error) {
	f.release()
	if len(f.backlog) == 0 && f.unreadable == nil {
		return false, nil
	}
	f.records = spareRecords.Get().(*client.Records)
	f.records.Reset()
	defer func() {
		f.held = f.records.Bytes + (cap(f.records.Records)-len(f.records.Records))*record.RecordMemory
		f.intake.fetcher.Hold(f.held)
	}()
	want := f.intake.chunkBytes()
	for len(f.backlog) > 0 && f.records.Bytes < want && f.unreadable == nil {
		first := f.backlog[0]
		moved = true
		if err = first.Err; err == nil {
			f.End = first.HighWatermark
			err = first.Decode(f.records, want)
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

// Crowded implements [worker.CompactFeed].
func (f *Feed) Crowded() bool {
	return f.held > 0 && f.intake.fetcher.Crowded() && f.held > f.intake.fetcher.Share()
}

// PutBack implements [worker.CompactFeed].
func (f *Feed) PutBack(from int64) {
	if from < f.chunk.Next {
		f.backlog, f.inUse, f.unreadable = slices.Concat(f.inUse, f.backlog), nil, nil
		for _, fetched := range f.backlog {
			fetched.Rewind(from)
		}
	}
	f.release()
}

// release releases the memory of the last chunk.
func (f *Feed) release() {
	if f.records != nil {
		f.records.Reset()
		spareRecords.Put(f.records)
		f.intake.fetcher.Hold(-f.held)
		f.records, f.held, f.chunk = nil, 0, worker.Chunk{}
	}
	for _, used := range f.inUse {
		used.Release()
	}
	clear(f.inUse)
	f.inUse = f.inUse[:0]
}

// Close stops the fetching and releases the memory of the feed.
func (f *Feed) Close() {
	f.cursor.Close()
	delete(f.intake.feeds, f.cursor)
	f.inUse, f.backlog = append(f.inUse, f.backlog...), nil
	f.release()
}
