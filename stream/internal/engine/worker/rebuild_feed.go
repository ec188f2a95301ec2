package worker

import (
	"sort"

	"github.com/leatlog/leat/stream/internal/engine/task"
)

// rebuildFeed holds back the records of an input partition that a rebuild must not process yet.
type rebuildFeed struct {
	Feed
	task   *task.Task
	source int
	// next is the offset after the last delivered chunk. rest is the undelivered part of a fetched chunk, or nil.
	next int64
	rest *Chunk
}

func (f *rebuildFeed) Next() (*Chunk, error) {
	isFresh := f.rest == nil
	if isFresh {
		fetched, err := f.Feed.Next()
		if fetched == nil || err != nil {
			return nil, err
		}
		f.rest = new(*fetched)
	}
	rest := f.rest
	limit := max(f.task.ReadLimit(f.source), f.next)
	if rest.Next <= limit {
		f.next = rest.Next
		f.rest = nil
		return rest, nil
	}
	// For a newly fetched chunk, return even an empty part, because its CaughtUp flag tells the task not to wait for the
	// rest.
	if limit == f.next && !isFresh {
		return nil, nil
	}
	below := sort.Search(len(rest.Records), func(i int) bool { return rest.Records[i].Offset >= limit })
	part := &Chunk{Records: rest.Records[:below], Next: limit, LeaderEpoch: -1, CaughtUp: true, SkippedFrom: rest.SkippedFrom, SkippedTo: rest.SkippedTo}
	rest.SkippedTo = 0
	rest.Records = rest.Records[below:]
	f.next = limit
	return part, nil
}

// Large returns false until the whole chunk is delivered, so that the worker doesn't release it early.
func (f *rebuildFeed) Large() bool { return f.rest == nil && isLarge(f.Feed) }

func (f *rebuildFeed) Release() { f.Feed.(CompactFeed).Release() }
