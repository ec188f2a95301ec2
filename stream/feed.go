package stream

import (
	"errors"
	"fmt"

	"github.com/leatlog/leat/internal/kafka/client"
)

// chunkRecords is the minimum number of records that a feed decodes at a time, if it has as many.
const chunkRecords = 1024

// feed decodes the fetched records of a partition in chunks. It reuses the memory of the chunks.
type feed struct {
	partition client.Partition
	// next is the offset after the records that were applied, and target the end of the partition when the reading began. A feed
	// of a task's source does not use them.
	next, target int64
	end          int64 // end of the partition at the last fetch
	backlog      []*client.Fetched
	inUse        []*client.Fetched // chunk aliases their bytes
	chunk        client.Records
	// unreadable is the error of the records after the chunk. The next fill returns it.
	unreadable *client.UnreadableError
}

// fill decodes the next chunk. moved reports whether there was something to decode. The chunk can be empty nevertheless. After a
// *client.UnreadableError, the next call continues behind the records that cannot be read.
func (f *feed) fill() (moved bool, err error) {
	f.drop()
	f.chunk.Reset()
	for len(f.backlog) > 0 && len(f.chunk.Records) < chunkRecords && f.unreadable == nil {
		first := f.backlog[0]
		moved = true
		if err = first.Err; err == nil {
			f.end = first.HighWatermark
			err = first.Decode(&f.chunk, chunkRecords)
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
	if unreadable := f.unreadable; unreadable != nil && len(f.chunk.Records) == 0 {
		f.unreadable = nil
		return true, unreadable
	}
	return moved, nil
}

// fillState is fill for changelogs and global tables, which have no error policy. With
// Config.AcceptLostRecords, records that cannot be read become an empty chunk.
func (f *feed) fillState(a *App) (moved bool, err error) {
	moved, err = f.fill()
	unreadable, ok := errors.AsType[*client.UnreadableError](err)
	switch {
	case !ok:
		return moved, err
	case !a.cfg.AcceptLostRecords:
		return moved, fmt.Errorf("%w: set Config.AcceptLostRecords to continue without them", err)
	}
	a.unreadable(unreadable.Topic, unreadable.First, unreadable.Last, err)
	f.chunk.Next, f.chunk.LeaderEpoch = unreadable.Last+1, -1
	return true, nil
}

// drop releases the memory of the chunk.
func (f *feed) drop() {
	for i, used := range f.inUse {
		used.Release()
		f.inUse[i] = nil
	}
	f.inUse = f.inUse[:0]
}

// intake fetches partitions and passes the results to their feeds. One goroutine uses it.
type intake struct {
	fetcher *client.Fetcher
	inbox   *client.Inbox
	feeds   map[client.Partition]*feed
	fetched []*client.Fetched // reused
}

func newIntake(fetcher *client.Fetcher) intake {
	return intake{fetcher: fetcher, inbox: client.NewInbox(), feeds: make(map[client.Partition]*feed)}
}

// add starts to fetch the partition of a feed from an offset of the topic with this id.
func (in *intake) add(f *feed, topic [16]byte, from int64, reset client.Reset) {
	in.feeds[f.partition] = f
	in.fetcher.AddOf(topic, f.partition, from, reset, in.inbox)
}

// remove stops the fetching for a feed and releases its memory.
func (in *intake) remove(f *feed) {
	if in.feeds[f.partition] == f { // otherwise it was not added
		in.fetcher.Remove(f.partition)
		delete(in.feeds, f.partition)
	}
	f.drop()
	for _, b := range f.backlog {
		b.Release()
	}
	f.backlog = nil
}

// take passes fetched records to their feeds.
func (in *intake) take() {
	in.fetched = in.inbox.Take(in.fetched[:0])
	for i, f := range in.fetched {
		in.fetched[i] = nil
		if feed := in.feeds[f.Partition]; feed != nil {
			feed.backlog = append(feed.backlog, f)
		} else {
			f.Release() // the feed was removed
		}
	}
}

// close removes all feeds.
func (in *intake) close() {
	for _, f := range in.feeds {
		in.remove(f)
	}
	in.take()
}
