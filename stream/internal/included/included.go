// Package included waits until the results of an app include the records before a position.
//
// # The problem
//
// A client has written a record, and wants to read a table that is computed from it. On its way there, the record can pass
// repartition topics and the tasks of other processes, and be combined with other records. Nothing in these topics says which input
// it came from. And the app may never be idle, so it does not help to wait until all of its topics are read to their ends.
//
// # The proof
//
// A task commits the offset of a record only after all replicas have its results. So once the offset is committed, the results
// are before the present ends of the next topics. When those ends are committed, their results are before the ends of the topics
// after them, and so on, stage by stage (see [plan.Flow.Stages]):
//
//	look   orders           by-city-repartition       rows-sink
//	1      41 of 42
//	2      42 of 42   ->    ends at 90, 85 are done
//	3                       95 of 90             ->   ends at 30, 28 are done
//	4                                                 31 of 30: included
//
// Each stage waits for fixed offsets, so records that arrive later do not prolong it. A look reads the committed offsets first and
// the ends second, as for the proofs of package watermark. In an idle app, one look proves all stages. Committed offsets survive
// crashes and rebalances, so it does not matter which process has a task.
//
// A query does not use the committed offsets of its last stage. A store gets its writes only after the transaction has ended, and a
// process that has lost its task without noticing never gets them. So the query takes the offsets to the task, which compares
// them with what its store has.
//
// # Costs
//
// All waiters share their looks, so the number of requests does not depend on the number of waiters. There are none while nobody
// waits. A finished proof also covers all earlier positions, which then need only a look that is at most a second old.
//
// The rejected design is to pass the offsets of the inputs through the repartition topics, like watermarks. It would save the looks,
// but every app would pay for it at every commit, whether or not someone waits.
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

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/coalesce"
	"github.com/leatlog/leat/stream/internal/pause"
)

const (
	// lookGap is the least pause between two looks, and longestPause the longest while someone waits.
	lookGap      = 2 * time.Millisecond
	longestPause = 256 * time.Millisecond
	// lookLife is the time for which a look is trusted to show the present layout.
	lookLife = time.Second
	// keptProofs is the number of proofs that are kept for each route, and proofGap the time between them.
	keptProofs = 8
	proofGap   = time.Second
)

// Package stream documents these errors.
var (
	ErrInvalid = errors.New("stream: invalid position")
	ErrNoApp   = errors.New("stream: there is no such app")
)

// Position is stream.Position.
type Position struct {
	Topic     string
	Partition int32
	Offset    int64
}

func (p Position) partition() client.Partition {
	return client.Partition{Topic: p.Topic, Partition: p.Partition}
}

// Tracker follows the progress of one app. It is safe for concurrent use. After Close, its methods return [coalesce.ErrClosed].
type Tracker struct {
	client *client.Client
	app    string
	own    bool // flow is that of the program, and is not read from the cluster
	looks  *coalesce.Requests[*look]
	latest atomic.Pointer[look]

	// Only the running look uses these.
	flow   plan.Flow
	read   planVersion
	layout *layout

	mu     sync.Mutex
	proofs map[route][]*proof // the oldest first
}

// route is the way from an input to the sources of a sub-topology, or to everything if to is "".
type route struct{ from, to string }

// proof shows that all records that were committed in first have results only before ends, and that the app has committed these,
// except for the last stage of a query.
type proof struct {
	first *look
	ends  []Position
}

// New returns a tracker. If flow is nil, it uses the plan that the app has written to the cluster.
func New(c *client.Client, app string, flow plan.Flow) *Tracker {
	t := &Tracker{client: c, app: app, own: flow != nil, flow: flow, proofs: map[route][]*proof{}}
	t.looks = coalesce.New(lookGap, t.look)
	return t
}

// Close ends all waits.
func (t *Tracker) Close() { t.looks.Close() }

// Await waits until all tasks and sinks have committed the results of the records before a position.
func (t *Tracker) Await(ctx context.Context, at Position) error {
	_, err := t.follow(ctx, at, nil)
	return err
}

// Arrive waits until the results of the records before a position have arrived in the sources of a sub-topology. It returns
// positions in these sources, and perhaps in other topics. A store includes the results when its task has processed those that it reads.
func (t *Tracker) Arrive(ctx context.Context, at Position, sources []string) ([]Position, error) {
	ends, err := t.follow(ctx, at, sources)
	return append(slices.Clip(ends), at), err
}

// follow returns the ends of the stages after the first one.
func (t *Tracker) follow(ctx context.Context, at Position, to []string) (ends []Position, err error) {
	l := t.latest.Load()
	if l == nil || time.Since(l.began) > lookLife || l.check(t.app, at) != nil || t.looks.Closed() {
		if l, err = t.looks.Fresh(ctx); err != nil {
			return nil, fmt.Errorf("look up the progress of app %q: %w", t.app, err)
		}
	}
	r := route{at.Topic, strings.Join(to, " ")}
	for {
		if err := l.check(t.app, at); err != nil {
			return nil, err
		}
		if p := t.recall(r, l, at); p != nil {
			return p.ends, nil
		}
		var p *proof
		if p, l, err = t.prove(ctx, l, at, to); err != nil {
			return nil, err
		}
		if p != nil {
			t.remember(r, p)
			return p.ends, nil
		}
	}
}

// prove waits for one stage after the other, and returns the last look. There is no proof if the layout has changed.
func (t *Tracker) prove(ctx context.Context, l *look, at Position, to []string) (_ *proof, last *look, err error) {
	p, layout := &proof{first: l}, l.layout
	stages := l.flow.Stages(at.Topic, to)
	needed := []Position{at}
	for i := range stages {
		if i > 0 {
			needed = l.positions(stages[i])
			p.ends = append(p.ends, needed...)
		}
		if to != nil && i == len(stages)-1 {
			break
		}
		if l, err = t.awaitCommitted(ctx, l, needed); err != nil || l.layout != layout {
			return nil, l, err
		}
		if i == 0 {
			p.first = l
		}
	}
	return p, l, nil
}

// awaitCommitted returns the first look in which the app has committed the positions, or which has another layout.
func (t *Tracker) awaitCommitted(ctx context.Context, l *look, needed []Position) (*look, error) {
	for began, layout := time.Now(), l.layout; l.layout == layout; {
		i := slices.IndexFunc(needed, l.lacks)
		if i < 0 {
			break
		}
		pause.For(ctx, untilNextLook(began, time.Now()))
		next, err := t.looks.Fresh(ctx)
		if err != nil {
			p := needed[i].partition()
			return nil, fmt.Errorf("app %q has processed partition %s up to offset %d, and not yet up to %d: %w", t.app, p, l.committed[p], needed[i].Offset, err)
		}
		l = next
	}
	return l, nil
}

// untilNextLook returns the pause of a waiter, which grows with the time for which it has waited. Pauses end at round times, so that
// waiters continue together and share one look.
func untilNextLook(began, now time.Time) time.Duration {
	step := longestPause
	for step > now.Sub(began)/16 {
		if step /= 2; step <= lookGap {
			return 0
		}
	}
	return now.Truncate(step).Add(step).Sub(now)
}

// recall returns a proof that covers a position, or nil. It prefers old ones, whose last stage is most likely in the stores.
func (t *Tracker) recall(r route, l *look, at Position) *proof {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.proofs[r] {
		if p.first.layout == l.layout && !p.first.lacks(at) {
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
	case n > 0 && !p.first.began.After(kept[n-1].first.began):
		return
	case n > 1 && kept[n-1].first.began.Sub(kept[n-2].first.began) < proofGap:
		kept = kept[:n-1]
	case n == keptProofs:
		kept = slices.Delete(kept, 0, 1)
	}
	t.proofs[r] = append(kept, p)
}
