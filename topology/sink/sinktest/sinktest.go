// Package sinktest provides an in-memory sink target for tests that run a whole app. In tests without a broker, use
// streamtest.Driver.SinkOutput instead.
package sinktest

import (
	"context"
	"slices"
	"sync"

	"github.com/leatlog/leat/topology/sink"
)

// Target is a [sink.Target] that stores each record exactly once in memory. The zero value is ready for use.
type Target[K, V any] struct {
	// Fail, if not nil, is called before each write. If it returns an error, the write fails with that error. It may be
	// called concurrently for different partitions.
	Fail func(sink.Batch[K, V]) error

	mu        sync.Mutex
	positions map[sink.Partition]int64
	records   []sink.Record[K, V]
}

// Position implements [sink.Target].
func (t *Target[K, V]) Position(_ context.Context, p sink.Partition) (int64, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.positions[p], nil
}

// TopicIDs implements [sink.Lister].
func (t *Target[K, V]) TopicIDs(_ context.Context, p sink.Partition) (ids []string, _ error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for known := range t.positions {
		if known.Topic == p.Topic && known.Number == p.Number {
			ids = append(ids, known.TopicID)
		}
	}
	return ids, nil
}

// Write implements [sink.Target].
func (t *Target[K, V]) Write(_ context.Context, b sink.Batch[K, V]) error {
	if t.Fail != nil {
		if err := t.Fail(b); err != nil {
			return err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.positions[b.Partition] != b.From {
		return sink.ErrFenced
	}
	if t.positions == nil {
		t.positions = make(map[sink.Partition]int64)
	}
	t.positions[b.Partition] = b.To
	t.records = append(t.records, b.Records...)
	return nil
}

// Records returns the stored records in the order they were written.
func (t *Target[K, V]) Records() []sink.Record[K, V] {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.records)
}
