package query

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/slicing"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/stream/internal/process/tail"
)

const (
	// feedRequests limits how many pages a store's watchers request at a time.
	feedRequests = 4
	// feedCheckInterval is how often a feed without records checks that it is still valid.
	feedCheckInterval = 500 * time.Millisecond
)

// feeds holds a feed for each store that has watchers. It is safe for concurrent use.
type feeds struct {
	mu      sync.Mutex // acquired before feed.mu
	byStore map[string]*feed
	running sync.WaitGroup
}

// join adds a watcher to its store's feed, and starts that feed if necessary.
func (all *feeds) join(q *Service, w *watcher) (*feed, error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if q.isClosed() {
		return nil, ErrNotRunning
	}
	f := all.byStore[w.req.Store]
	if f == nil || f.ctx.Err() != nil {
		f = newFeed(q, w.req.Store)
		all.byStore[f.store] = f
		all.running.Go(f.run)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.watchers[w.audience()] = append(f.watchers[w.audience()], w)
	return f, nil
}

// leave removes a watcher from a feed. The last watcher stops the feed.
func (all *feeds) leave(f *feed, w *watcher) {
	all.mu.Lock()
	defer all.mu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	a := w.audience()
	f.watchers[a] = slices.DeleteFunc(f.watchers[a], func(other *watcher) bool { return other == w })
	if len(f.watchers[a]) == 0 {
		delete(f.watchers, a)
	}
	if len(f.watchers) == 0 {
		f.stop(nil)
	}
}

// close ends all watches, and waits for the feeds.
func (all *feeds) close() {
	all.mu.Lock()
	for _, f := range all.byStore {
		f.stop(ErrNotRunning)
	}
	all.mu.Unlock()
	all.running.Wait()
}

// audience identifies the watchers of one key. The zero value stands for the watchers of all keys.
type audience struct {
	isOneKey bool
	key      string
}

func (w *watcher) audience() audience { return audience{w.req.OneKey, string(w.req.Key)} }

// feed reads the committed end of a store's changelog, and distributes the changes to this process's watchers.
//
// A feed doesn't depend on where the tasks run, so a failover doesn't interrupt it. It never waits for a watcher. If it
// can't continue without a gap, it stops, and its watchers start over with a new feed.
type feed struct {
	q     *Service
	store string
	info  storeInfo
	// slices is nil unless the store holds time slices.
	slices *slicing.Store
	ctx    context.Context
	stop   context.CancelCauseFunc
	slots  chan struct{} // see seam.slots
	// opened is closed once the changelog is known, and the offsets are set.
	opened chan struct{}

	// Only the feed's goroutine uses these. revision is the app's lifecycle revision when the changelog was last
	// confirmed, and expired holds the bound of each partition's last Expire.
	revision int64
	expired  []int64

	mu        sync.Mutex
	changelog Changelog
	watchers  map[audience][]*watcher
	// missed holds, for each partition, the offset after the last record that a watcher would miss if it joined now. read holds
	// the offset before which everything has been distributed. It also passes transaction markers, as a store may never do.
	missed, read []int64
	advanced     chan struct{} // closed and replaced when read changes
}

func newFeed(q *Service, store string) *feed {
	info := q.stores[store]
	partitions := q.counts[info.sub]
	f := &feed{
		q: q, store: store, info: info, slices: slicing.Of(&q.cfg.Plan.SubTopologies[info.sub], store),
		slots: make(chan struct{}, feedRequests), opened: make(chan struct{}), advanced: make(chan struct{}),
		watchers: map[audience][]*watcher{}, expired: make([]int64, partitions), missed: make([]int64, partitions), read: make([]int64, partitions),
	}
	f.ctx, f.stop = context.WithCancelCause(context.Background())
	return f
}

// newSeam returns a seam for rows that the feed's later changes will follow.
func (f *feed) newSeam() *seam {
	f.mu.Lock()
	defer f.mu.Unlock()
	return &seam{changelog: f.changelog, since: slices.Clone(f.missed), until: make([]int64, len(f.missed)), slots: f.slots}
}

// run stops the feed with an error that tells the watchers whether to start over. Queries wait out whatever is temporary,
// so if the store can't be located, the watches end. A new feed skips whatever is wrong with the changelog's records.
func (f *feed) run() {
	if err := f.locate(); err != nil {
		f.stop(err)
		return
	}
	err := fmt.Errorf("changelog of store %q: %w", f.store, f.follow())
	if !errors.Is(err, client.ErrNotAuthorized) {
		err = fmt.Errorf("%w: %w", errStartOver, err)
	}
	f.stop(err)
}

// locate asks the store's tasks which changelog they write, and how far they are. The process's own plan can't say,
// because another version or a rebuild may be answering its queries.
func (f *feed) locate() error {
	f.revision = f.q.currentTenure().census.Revision
	s := f.newSeam()
	for partition := range int32(len(s.until)) {
		if err := f.probe(s, partition); err != nil {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changelog = s.changelog
	copy(f.missed, s.until)
	copy(f.read, s.until)
	return nil
}

// probe reads an empty page, for the sake of its mark.
func (f *feed) probe(s *seam, partition int32) error {
	_, err := f.q.Page(f.ctx, Request{Task: plan.TaskID{Partition: partition}, Store: f.store, From: []byte{0}, To: []byte{0}, seam: s})
	return err
}

// follow distributes the changelog's records. It never returns nil.
func (f *feed) follow() error {
	retention, err := f.q.cfg.Creator.TombstoneRetention(f.ctx, f.changelog.Topic)
	if err != nil {
		return err
	}
	t, err := tail.Open(f.ctx, f.q.cfg.Client, f.changelog.Topic, tail.Options{From: f.read})
	if err != nil {
		return err
	}
	defer t.Close()
	t.Take = f.take
	close(f.opened)
	for {
		if err := f.next(t); err != nil {
			return err
		}
		if retention.MayHaveExpired(time.Since(t.AsOf())) {
			return fmt.Errorf("the watch has been behind for so long that it may have missed a tombstone (%v)", retention)
		}
		f.advance(t.Offsets())
		if err := f.confirm(); err != nil {
			return err
		}
	}
}

// next waits up to feedCheckInterval for records, and distributes them.
func (f *feed) next(t *tail.Tail) error {
	round, cancel := context.WithTimeout(f.ctx, feedCheckInterval)
	defer cancel()
	err := t.Next(round)
	if err == round.Err() { // an error that only wraps a timeout may have left a gap
		return f.ctx.Err()
	}
	return err
}

// confirm checks after each step of a deploy that the feed's changelog is still the store's, and that this program can
// decode its rows. A rebuild just leaves the previous changelog behind, so the records wouldn't show that.
func (f *feed) confirm() error {
	if err := f.q.AwaitHandover(f.ctx); err != nil {
		return err
	}
	revision := f.q.currentTenure().census.Revision
	if revision == f.revision {
		return nil
	}
	f.revision = revision
	return f.probe(f.newSeam(), 0)
}

// take implements [tail.TakeFunc].
func (f *feed) take(partition int32, records []plan.Record, err error) error {
	if err != nil || len(records) == 0 {
		return err
	}
	if err := f.confirm(); err != nil {
		return err
	}
	f.mu.Lock()
	f.missed[partition] = records[len(records)-1].Offset + 1
	f.mu.Unlock()

	kind := f.info.spec.Kind
	var changes []Change
	expired := f.expired[partition]
	for _, r := range records {
		key, ok := statekey.StoreKey(nil, kind, r.Key)
		if !ok {
			return fmt.Errorf("the key at offset %d of partition %d is too short: check that nothing else writes to the topic", r.Offset, partition)
		}
		row := Row{Key: key, Value: bytes.Clone(r.Value), Partition: partition}
		switch time, _, _ := statekey.SplitWindowKey(key); {
		case kind.Expires() && time < 0:
			expired = max(expired, f.expiredBefore(row, r.Timestamp))
		case r.Value == nil:
			changes = append(changes, Change{Kind: Delete, Row: row})
		default:
			changes = append(changes, Change{Kind: Put, Row: row})
		}
	}
	if expired > f.expired[partition] {
		f.expired[partition] = expired
		f.broadcast(Change{Kind: Expire, Row: Row{Partition: partition}, Before: expired})
	}
	if f.slices != nil {
		return f.distributeWindows(partition, changes)
	}
	f.distribute(changes)
	return nil
}

// distribute queues one partition's changes for their watchers.
func (f *feed) distribute(changes []Change) {
	isPartial := f.q.partialWindows(f.store)
	changes = slices.DeleteFunc(changes, func(c Change) bool { return isPartial(c.Key) })
	if len(changes) == 0 {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	batches := map[audience][]Change{{}: changes}
	for _, c := range changes {
		if a := (audience{true, string(KeyPart(f.info.spec.Kind, c.Key))}); f.watchers[a] != nil {
			batches[a] = append(batches[a], c)
		}
	}
	for a, batch := range batches {
		size := batchOverhead
		for _, c := range batch {
			size += changeOverhead + len(c.Key) + len(c.Value)
		}
		for _, w := range f.watchers[a] {
			w.enqueue(batch, size)
		}
	}
}

// advance publishes the offsets before which everything has been distributed.
func (f *feed) advance(offsets []int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	copy(f.read, offsets)
	close(f.advanced)
	f.advanced = make(chan struct{})
}

// awaitRead waits until everything before the offsets has been distributed. It returns false if ctx ends first.
func (f *feed) awaitRead(ctx context.Context, offsets []int64) bool {
	for partition := 0; partition < len(offsets); {
		f.mu.Lock()
		isRead := f.read[partition] >= offsets[partition]
		advanced := f.advanced
		f.mu.Unlock()
		if isRead {
			partition++
		} else if !wake.Await(ctx, advanced) {
			return false
		}
	}
	return true
}
