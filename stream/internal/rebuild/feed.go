package rebuild

import (
	"sort"

	"github.com/leatlog/leat/internal/engine/worker"
	"github.com/leatlog/leat/internal/kafka/client"
)

// Feed is a feed of fetched records.
type Feed interface {
	worker.Feed
	worker.CompactFeed
}

// Limit returns a feed that holds back an input partition's records from the cut on. from is the feed's first offset.
func (f *Follower) Limit(fetched Feed, p client.Partition, from int64) worker.Feed {
	return &limitedFeed{Feed: fetched, next: from, limit: func() int64 { return f.Cut().ReadUntil(p.Topic, p.Partition) }}
}

type limitedFeed struct {
	Feed
	limit func() int64
	// next is the offset after the last delivered chunk. rest is the undelivered part of a fetched chunk, or nil.
	next int64
	rest *worker.Chunk
}

func (f *limitedFeed) Next() (*worker.Chunk, error) {
	isFresh := f.rest == nil
	if isFresh {
		fetched, err := f.Feed.Next()
		if fetched == nil || err != nil {
			return nil, err
		}
		f.rest = new(*fetched)
	}
	rest := f.rest
	limit := max(f.limit(), f.next)
	if rest.Next <= limit {
		f.next = rest.Next
		f.rest = nil
		return rest, nil
	}
	// A fresh chunk yields a part even if that is empty, because CaughtUp tells the task not to wait for the rest.
	if limit == f.next && !isFresh {
		return nil, nil
	}
	below := sort.Search(len(rest.Records), func(i int) bool { return rest.Records[i].Offset >= limit })
	part := &worker.Chunk{Records: rest.Records[:below], Next: limit, LeaderEpoch: -1, CaughtUp: true}
	rest.Records = rest.Records[below:]
	f.next = limit
	return part, nil
}

// Large keeps the worker from releasing a chunk of which a part is undelivered.
func (f *limitedFeed) Large() bool { return f.rest == nil && f.Feed.Large() }
