// Package poller reads offset snapshots for a whole process. Components need snapshots at different rates and for
// different topics: tasks twice a second, the lag metric less often, and a waiting client as fast as possible. Only
// one read runs at a time, and it serves all waiting callers.
package poller

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/process/coalesce"
)

const (
	// shortestTimeout is the initial timeout for a read, and grows on a slow cluster. Without it, a read could wait
	// forever for a partition that has just lost its leader. The next read omits that partition, so only callers that
	// need it are delayed.
	shortestTimeout = 5 * time.Second
	// retryPause is the time between two reads while a partition has no leader.
	retryPause = 100 * time.Millisecond
)

// Poller combines concurrent snapshot requests into shared reads. It is safe for concurrent use. After Close, its
// methods return [coalesce.ErrClosed].
type Poller struct {
	// Complete, if not nil, extends each snapshot with information that the offsets don't contain. Set it before the
	// first read.
	Complete func(*progress.Snapshot) *progress.Snapshot

	reads *coalesce.Requests[*progress.Snapshot]

	mu      sync.Mutex
	queries map[*plantopic.Query]bool // one per waiting caller
}

// New returns the poller of an app. It sends requests only while a caller waits.
func New(c *client.Client, app string, now func() time.Time) *Poller {
	p := &Poller{queries: map[*plantopic.Query]bool{}}
	var timeout client.AdaptiveTimeout
	p.reads = coalesce.New(0, func(ctx context.Context) (*progress.Snapshot, error) {
		all := plantopic.Query{SkipOffline: true}
		p.mu.Lock()
		for q := range p.queries {
			all.Ends = append(all.Ends, q.Ends...)
			all.Lag = append(all.Lag, q.Lag...)
			all.Appended = append(all.Appended, q.Appended...)
		}
		p.mu.Unlock()
		var s *progress.Snapshot
		err := timeout.Try(ctx, shortestTimeout, func(ctx context.Context) (err error) {
			s, err = plantopic.ReadSnapshot(ctx, c, app, all, now)
			return err
		})
		if err == nil && p.Complete != nil {
			s = p.Complete(s)
		}
		return s, err
	})
	return p
}

// Try returns a snapshot that began after the call. It lacks the offsets of partitions without a leader.
func (p *Poller) Try(ctx context.Context, q plantopic.Query) (*progress.Snapshot, error) {
	p.mu.Lock()
	p.queries[&q] = true
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.queries, &q)
	}()
	return p.reads.Fresh(ctx)
}

// Ends returns a fresh snapshot with the end offsets of the given topics, if they exist. If a partition has no
// leader, Ends waits for one.
func (p *Poller) Ends(ctx context.Context, topics []string) (*progress.Snapshot, error) {
	for range pause.Every(ctx, retryPause) {
		s, err := p.Try(ctx, plantopic.Query{Ends: topics})
		complete := err == nil && !slices.ContainsFunc(topics, s.Offline)
		failed := err != nil && !errors.Is(err, context.DeadlineExceeded)
		if complete || failed {
			return s, err
		}
	}
	return nil, ctx.Err()
}

// Close interrupts the present read.
func (p *Poller) Close() { p.reads.Close() }
