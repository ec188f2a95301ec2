package query

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/internal/wake"
)

// The kinds of [Change]. Package stream documents them.
const (
	Reset  = "reset"
	Put    = "put"
	Delete = "delete"
	Expire = "expire"
	Synced = "synced"
)

// Change is one step of a watch. Its bytes are shared between watchers, and must not be modified.
type Change struct {
	Kind string
	// Row has no value for a Delete, and only a partition for an Expire.
	Row
	// Before is an Expire's bound on the time with which store keys begin, in Unix milliseconds.
	Before int64
	// IsInitial is set for the rows that existed at the reset.
	IsInitial bool
}

const (
	// maxQueueBytes limits the changes that wait for one watcher. Watchers of the same rows share these bytes.
	maxQueueBytes = 16 << 20
	// A change and a batch count for this much besides their keys and values. batchOverhead is generous, in order to limit
	// the length of a queue, which is the part that watchers don't share.
	changeOverhead, batchOverhead = 80, 1 << 10
)

var (
	errTooSlow   = fmt.Errorf("%w: its reader is more than %d MiB behind", errStartOver, maxQueueBytes>>20)
	resetBackoff = pause.Backoff{First: 50 * time.Millisecond, Longest: 5 * time.Second}
)

// Watch passes the matching rows of some partitions to take, and then their changes, until ctx ends or an error occurs.
// It returns take's error unchanged.
//
// The rows come from an ordinary query, and the changes from the store's [feed]. A [seam] joins the two.
func (q *Service) Watch(ctx context.Context, req Request, partitions []int32, take func(Change) error) error {
	if q.stores[req.Store].spec.NoChangelog {
		return fmt.Errorf("stream: store %q has no changelog, so it can't be watched: query it instead", req.Store)
	}
	var wait time.Duration
	for {
		w := &watcher{req: req, partitions: partitions, take: take, arrived: make(chan struct{}, 1), expired: map[int32]int64{}}
		err := w.run(ctx, q)
		if !errors.Is(err, errStartOver) {
			return err
		}
		q.cfg.Monitor.Seldom("watch reset", func(times int) {
			q.cfg.Monitor.Log.Info().Err(err).Str("store", req.Store).Int("times", times).Msg("a watch will read its rows again")
		})
		if w.isSynced {
			wait = 0
		}
		wait = resetBackoff.Next(wait)
		if !pause.For(ctx, wait) {
			return ctx.Err()
		}
	}
}

// watcher runs a watch from one reset to the next. It does all of its work on the reader's goroutine.
type watcher struct {
	req        Request
	partitions []int32 // sorted
	take       func(Change) error
	stop       context.CancelCauseFunc
	arrived    chan struct{} // signaled when the queue grows
	// expired holds the bound of each partition's last Expire.
	expired  map[int32]int64
	isSynced bool

	// Guarded by feed.mu.
	queue       [][]Change
	queuedBytes int
}

func (w *watcher) run(ctx context.Context, q *Service) error {
	ctx, w.stop = context.WithCancelCause(ctx)
	defer w.stop(nil)
	f, err := q.feeds.join(q, w)
	if err != nil {
		return err
	}
	defer q.feeds.leave(f, w)
	defer context.AfterFunc(f.ctx, func() { w.stop(context.Cause(f.ctx)) })()

	err = w.follow(ctx, f)
	if errors.Is(err, errReplaced) {
		f.stop(err)
	}
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// follow passes on the rows and then the changes. It never returns nil.
func (w *watcher) follow(ctx context.Context, f *feed) error {
	if !wake.Await(ctx, f.opened) {
		return ctx.Err()
	}
	if err := w.take(Change{Kind: Reset}); err != nil {
		return err
	}
	req := w.req
	req.seam = f.newSeam()
	for row, err := range f.q.Rows(ctx, req, w.partitions) {
		if err == nil {
			err = w.take(Change{Kind: Put, Row: row, IsInitial: true})
		}
		if err != nil {
			return err
		}
	}
	if !f.awaitRead(ctx, req.seam.until) {
		return ctx.Err()
	}
	if err := w.drain(ctx, f); err != nil {
		return err
	}
	w.isSynced = true
	err := w.take(Change{Kind: Synced})
	for err == nil {
		if !wake.Await(ctx, w.arrived) {
			return ctx.Err()
		}
		err = w.drain(ctx, f)
	}
	return err
}

// enqueue adds changes from one partition to the queue, or stops the watcher if the queue is full. It never waits.
func (w *watcher) enqueue(batch []Change, size int) {
	if _, isWatched := slices.BinarySearch(w.partitions, batch[0].Partition); !isWatched {
		return
	}
	if w.queuedBytes > maxQueueBytes {
		w.stop(errTooSlow)
		w.queue = nil
		return
	}
	w.queue = append(w.queue, batch)
	w.queuedBytes += size
	wake.Up(w.arrived)
}

// drain passes on the queued changes, leaving out those that a later change replaces.
func (w *watcher) drain(ctx context.Context, f *feed) error {
	f.mu.Lock()
	queue := w.queue
	w.queue = nil
	w.queuedBytes = 0
	f.mu.Unlock()

	for _, c := range lastOfEach(queue) {
		if ctx.Err() != nil {
			break
		}
		if !w.wants(c) {
			continue
		}
		if c.Kind == Expire {
			w.expired[c.Partition] = c.Before
		}
		if err := w.take(*c); err != nil {
			return err
		}
	}
	return ctx.Err() // if the watcher was stopped, the queue may have had a gap
}

// wants reports whether the reader needs a change.
func (w *watcher) wants(c *Change) bool {
	expired, hasExpired := w.expired[c.Partition]
	if c.Kind == Expire {
		return c.Before > expired
	}
	if time, _, _ := statekey.SplitWindowKey(c.Key); hasExpired && time < expired {
		return false
	}
	return bytes.Compare(c.Key, w.req.From) >= 0 && (w.req.To == nil || bytes.Compare(c.Key, w.req.To) < 0)
}

// lastOfEach returns the last change of each row, and each partition's last Expire, in their original order.
func lastOfEach(batches [][]Change) (last []*Change) {
	type subject struct {
		partition int32
		key       string
	}
	seen := map[subject]bool{}
	for _, batch := range slices.Backward(batches) {
		for i := len(batch) - 1; i >= 0; i-- {
			c := &batch[i]
			if s := (subject{c.Partition, string(c.Key)}); !seen[s] { // an Expire has no key, and a window always has one
				seen[s] = true
				last = append(last, c)
			}
		}
	}
	slices.Reverse(last)
	return last
}
