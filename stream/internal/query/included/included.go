// Package included implements read-your-writes: it waits until an app's results include the input records before a
// position.
//
// # The problem
//
// A client has written a record, and wants to read a table computed from it. On the way to that table, the record may
// pass through repartition topics and other processes, and be combined with other records. Nothing in those topics
// identifies the original input. Waiting until every topic has been read to its end doesn't work either, because the
// app may never be idle.
//
// # Proofs
//
// A [progress.Wait] follows the results from topic to topic, using a series of offset snapshots. A finished wait is
// called a proof. This package fetches the snapshots and caches the proofs.
//
// For a query, committed offsets aren't enough in the last stage. A store applies its writes only after the
// transaction has ended, and a process that has lost its task without noticing never applies them. So the query sends
// the required offsets to the task, which compares them with what its store has applied.
//
// # Costs
//
// Waiters share snapshots, so the number of requests doesn't depend on the number of waiters. While nobody waits,
// there are no requests. A proof also covers all earlier positions, which then need only a snapshot that is at most a
// second old.
//
// An alternative would be to pass input offsets through the repartition topics, like watermarks. That would avoid the
// snapshots, but every app would pay for it at every commit, whether or not anyone is waiting.
package included

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
	"github.com/leatlog/leat/stream/internal/process/coalesce"
)

const (
	// readGap and longestPause are the minimum and maximum pause between snapshots while someone is waiting.
	readGap      = 2 * time.Millisecond
	longestPause = 256 * time.Millisecond
	// snapshotLife is how long a snapshot may be reused before checking again whether the plan or the topics have changed.
	snapshotLife = time.Second
	// keptProofs is how many finished waits are cached per route. The older entries are at least proofGap apart.
	keptProofs = 8
	proofGap   = time.Second
)

// Package stream documents these errors.
var (
	ErrInvalid = errors.New("stream: invalid position")
	ErrNoApp   = plantopic.ErrNoApp
)

// Tracker follows the progress of one app. It is safe for concurrent use. After Close, its methods return [coalesce.ErrClosed].
type Tracker struct {
	app    string
	read   func(ctx context.Context, topics []string) (*progress.Snapshot, error)
	client *client.Client // nil unless flow is read from the cluster
	views  *coalesce.Requests[*view]
	latest atomic.Pointer[view]

	// Only readView uses these.
	flow    manifest.Flow
	version planVersion
	layout  *layout

	mu     sync.Mutex
	proofs map[route][]*proof // the oldest first
}

// route is the path from an input topic to a sub-topology's sources. If to is "", it covers everything downstream.
type route struct{ from, to string }

// proof is a finished wait, with the layout to which its offsets refer.
type proof struct {
	*progress.Wait
	layout *layout
	began  time.Time // when the read of Wait.First began
}

// New returns a tracker for use inside the app. read must return a snapshot with the given topics' end offsets.
func New(app string, flow manifest.Flow, read func(ctx context.Context, topics []string) (*progress.Snapshot, error)) *Tracker {
	t := &Tracker{app: app, flow: flow, read: read, proofs: map[route][]*proof{}}
	t.views = coalesce.New(readGap, t.readView)
	return t
}

// NewRemote returns a tracker for other programs. It uses the plan that the app has written to the cluster.
func NewRemote(c *client.Client, app string) *Tracker {
	t := New(app, nil, func(ctx context.Context, topics []string) (*progress.Snapshot, error) {
		return plantopic.ReadSnapshot(ctx, c, app, plantopic.Query{Ends: topics}, time.Now)
	})
	t.client = c
	return t
}

// Close ends all waits.
func (t *Tracker) Close() { t.views.Close() }

// Await waits until all tasks and sinks have committed the results of the records before a position.
func (t *Tracker) Await(ctx context.Context, at progress.Position) error {
	_, err := t.follow(ctx, at, nil)
	return err
}

// Arrive waits until the results of the records before at have reached the given source topics. It returns positions
// in those topics, and possibly in others. A store includes the results once its task has passed the positions in the
// partitions that it reads.
func (t *Tracker) Arrive(ctx context.Context, at progress.Position, sources []string) ([]progress.Position, error) {
	ends, err := t.follow(ctx, at, sources)
	return append(slices.Clip(ends), at), err
}

// Check returns an [ErrInvalid] if the app can never reach a position.
func (t *Tracker) Check(ctx context.Context, at progress.Position) error {
	v, err := t.viewFor(ctx, at)
	if err != nil {
		return err
	}
	return v.check(t.app, at)
}

// viewFor returns a view that is recent enough to check a position.
func (t *Tracker) viewFor(ctx context.Context, at progress.Position) (v *view, err error) {
	v = t.latest.Load()
	if v == nil || time.Since(v.began) > snapshotLife || v.check(t.app, at) != nil || t.views.Closed() {
		if v, err = t.views.Fresh(ctx); err != nil {
			return nil, fmt.Errorf("look up the progress of app %q: %w", t.app, err)
		}
	}
	return v, nil
}

// follow waits until the results of the records before at have reached the topics in to, or the whole app if to is
// nil. It returns the end positions of the downstream stages.
func (t *Tracker) follow(ctx context.Context, at progress.Position, to []string) (ends []progress.Position, err error) {
	v, err := t.viewFor(ctx, at)
	if err != nil {
		return nil, err
	}
	r := route{at.Topic, strings.Join(to, " ")}
	var p *proof
	for began := time.Now(); ; {
		if p == nil || p.layout != v.layout { // start over if the plan or topics changed, since the old offsets no longer apply
			if err := v.check(t.app, at); err != nil {
				return nil, err
			}
			if known := t.recall(r, v.layout, at); known != nil {
				return known.Ends, nil
			}
			p = &proof{Wait: progress.NewWait(v.flow, at, to), layout: v.layout}
		}
		passed := len(p.Ends)
		lacking, done := p.Observe(v.snapshot)
		if p.First == v.snapshot {
			p.began = v.began
		}
		if done {
			t.remember(r, p)
			return p.Ends, nil
		}
		if len(p.Ends) > passed { // a stage has finished, so reset the backoff for the next one
			began = time.Now()
		}
		pause.For(ctx, untilNextRead(began, time.Now()))
		processed := v.snapshot.Processed(lacking)
		if v, err = t.views.Fresh(ctx); err != nil {
			return nil, fmt.Errorf("app %q has processed partition %s up to offset %d, and not yet up to %d: %w", t.app, partitionOf(lacking), processed, lacking.Offset, err)
		}
	}
}

// untilNextRead returns how long a waiter should pause. The longer it has waited, the longer the pause. Pauses end at
// aligned times, so that waiters wake together and share one snapshot.
func untilNextRead(began, now time.Time) time.Duration {
	step := longestPause
	for step > now.Sub(began)/16 {
		step /= 2
		if step <= readGap {
			return 0
		}
	}
	return now.Truncate(step).Add(step).Sub(now)
}

// recall returns a cached proof that covers a position, or nil. It prefers the oldest, because the stores are most
// likely to have applied its offsets already.
func (t *Tracker) recall(r route, l *layout, at progress.Position) *proof {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.proofs[r] {
		if p.layout == l && !p.First.Lacks(at) {
			return p
		}
	}
	return nil
}

// remember keeps the newest proof, and some older ones that are proofGap apart.
func (t *Tracker) remember(r route, p *proof) {
	t.mu.Lock()
	defer t.mu.Unlock()
	kept := t.proofs[r]
	switch n := len(kept); {
	case n > 0 && !p.began.After(kept[n-1].began):
		return
	case n > 1 && kept[n-1].began.Sub(kept[n-2].began) < proofGap:
		kept = kept[:n-1]
	case n == keptProofs:
		kept = slices.Delete(kept, 0, 1)
	}
	t.proofs[r] = append(kept, p)
}
