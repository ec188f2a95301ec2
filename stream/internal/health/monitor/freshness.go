package monitor

import (
	"context"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/report"
)

// freshness tracks how much of its input a task has committed. It is safe for concurrent use.
type freshness struct {
	seen func(client.Partition) (end int64, at time.Time, known bool)

	mu      sync.Mutex
	sources []freshSource
	moved   chan struct{} // closed at the next commit; nil if nobody waits
}

// freshSource is an input partition of a task.
type freshSource struct {
	partition client.Partition
	committed int64
	// split tracks the progress in the parent partition, if a rescale created this task.
	split checkpoint.Split
	fresh progress.Freshness
}

// commit records the committed offsets, after the stores have applied the commit.
func (f *freshness) commit(offsets map[client.Partition]checkpoint.Commit) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.sources {
		s := &f.sources[i]
		if o, moved := offsets[s.partition]; moved {
			s.committed = o.Offset
			if s.split.Inherits(s.partition.Partition) {
				s.split = o.Checkpoint.Input.Split
			}
		}
		s.fresh.Observe(f.offsets(s))
	}
	if f.moved != nil {
		close(f.moved)
		f.moved = nil
	}
}

// AwaitApplied waits until the stores have applied p's records before offset, and returns the offset reached. ok is
// false if ctx ended first. If the task doesn't read p, AwaitApplied returns immediately.
func (f *freshness) AwaitApplied(ctx context.Context, p client.Partition, offset int64) (applied int64, ok bool) {
	for {
		applied, moved := f.lacks(p, offset)
		if moved == nil {
			return applied, true
		}
		if !wake.Await(ctx, moved) {
			return applied, false
		}
	}
}

// lacks checks whether the task has reached offset in p. If not, it returns the current offset and a channel that is
// closed at the next commit. Otherwise the channel is nil.
func (f *freshness) lacks(p client.Partition, offset int64) (applied int64, moved <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.sources {
		if applied, reads := f.sources[i].offsetIn(p); reads && applied < offset {
			if f.moved == nil {
				f.moved = make(chan struct{})
			}
			return applied, f.moved
		}
	}
	return offset, nil
}

// offsetIn returns the committed offset in a partition, and reports whether the source reads that partition.
func (s *freshSource) offsetIn(p client.Partition) (offset int64, reads bool) {
	own := s.partition
	if next, inherits := s.split.NextIn(own.Partition, p.Partition); inherits && p.Topic == own.Topic {
		return next, true
	}
	if p == own && s.split.Inherits(own.Partition) {
		// The task is still reading the records that it inherited in a rescale, so report one less than its offset. Otherwise
		// a wait for offset 0 would succeed too early. A command retried after the rescale can return that position even
		// though its events are among the inherited records.
		return s.committed - 1, true
	}
	return s.committed, p == s.partition
}

// offsets returns a source's committed and end offsets, and when the end was seen. It makes no request, because every
// fetch reports the end.
func (f *freshness) offsets(s *freshSource) (progress.Partition, time.Time) {
	end, at, known := f.seen(s.partition)
	if !known {
		end = s.committed
	}
	return progress.Partition{Committed: s.committed, End: end}, at
}

// AsOf returns the time up to which the committed state contains all input, or the zero time if that is not known yet.
func (f *freshness) AsOf() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	var oldest time.Time
	for i := range f.sources {
		s := &f.sources[i]
		if reached := s.fresh.Observe(f.offsets(s)); i == 0 || reached.Before(oldest) {
			oldest = reached
		}
	}
	return oldest
}

// inputs returns the progress in each input.
func (f *freshness) inputs() []report.InputHealth {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []report.InputHealth
	for i := range f.sources {
		s := &f.sources[i]
		p, _ := f.offsets(s)
		out = append(out, report.InputHealth{Topic: s.partition.Topic, Partition: s.partition.Partition, Committed: p.Committed, End: p.End, Lag: p.Lag()})
	}
	return out
}
