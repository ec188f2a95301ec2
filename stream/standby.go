package stream

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/app/assign"
	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/task"
)

const (
	// standbyInterval is the time between two progress reports of a standby.
	standbyInterval = 500 * time.Millisecond
	// standbyRetry is the pause after the first failure of a standby. It doubles each time, up to longestStandbyRetry.
	standbyRetry        = time.Second
	longestStandbyRetry = 30 * time.Second
	// askAgain is the time after which a warm-up that has caught up requests another assignment again.
	askAgain = 10 * time.Second
)

// standbys are the copies of other tasks' state in this process. Each has its own goroutine, so neither workers nor
// other standbys wait for it.
type standbys struct {
	app     *App
	fetcher *client.Fetcher // its own: a task may read what a standby has just left

	mu     sync.Mutex
	copies map[plan.TaskID]*standby
	handed map[plan.TaskID][]*followed // stores of standbys whose tasks have moved to this process, until the tasks are opened
	closed bool
}

// standby follows the changelogs of the stores of a task.
type standby struct {
	set *standbys
	id  plan.TaskID
	log zerolog.Logger
	intake
	cancel context.CancelFunc
	done   chan struct{} // closed when the goroutine has ended
	warmUp atomic.Bool   // the task will move to this process when the standby has caught up

	// Only the goroutine uses these until it ends.
	stores  []*followed // the stores with a changelog, in the order of the plan
	whole   bool        // all stores are open and valid
	asked   time.Time
	attempt int

	mu     sync.Mutex
	health StandbyHealth
	held   uint64 // sum of the offsets that the stores have reached
}

// followed is a store of a standby.
type followed struct {
	name   string
	store  *task.LoggedStore
	writer *changelogWriter
	keptAt time.Time // last checkpoint; zero until the store has caught up for the first time
	feed
}

func newStandbys(a *App) *standbys {
	return &standbys{
		app: a, copies: make(map[plan.TaskID]*standby), handed: make(map[plan.TaskID][]*followed),
		fetcher: a.client.NewFetcher(client.FetcherConfig{BufferBytes: a.cfg.BufferBytes, ReadCommitted: true}),
	}
}

// settle ends the standbys that are no longer wanted. If the task of a standby comes to this process, its stores wait
// for the task (see claim). Otherwise they are checkpointed and closed.
func (s *standbys) settle(wanted []assign.Standby, coming map[plan.TaskID]int) {
	s.mu.Lock()
	var ended []*standby
	for id, b := range s.copies {
		if !slices.ContainsFunc(wanted, func(w assign.Standby) bool { return w.Task == id }) {
			ended = append(ended, b)
			delete(s.copies, id)
			b.cancel()
		}
	}
	s.mu.Unlock()
	for _, b := range ended {
		<-b.done
		if _, comes := coming[b.id]; comes && b.whole {
			s.mu.Lock()
			s.handed[b.id] = b.stores
			s.mu.Unlock()
		} else {
			for _, f := range b.stores {
				if err := f.store.Keep(); err != nil {
					b.log.Warn().Err(err).Str("store", f.name).Msg("the checkpoint of a standby's store failed; the next start restores more of it")
				}
			}
			s.closeStores(b.stores)
		}
		s.app.metrics.standbyLag.DeletePartialMatch(prometheus.Labels{"task": b.id.String()})
	}
}

// follow starts the standbys that do not run yet. The tasks that have left this process must be closed.
func (s *standbys) follow(wanted []assign.Standby) {
	for _, w := range wanted {
		s.closeStores(s.claim(w.Task)) // the task has left again before it was opened
		s.mu.Lock()
		b := s.copies[w.Task]
		if b == nil && !s.closed {
			b = s.newStandby(w.Task)
			s.copies[w.Task] = b
		}
		if b != nil {
			b.warmUp.Store(w.WarmUp)
		}
		s.mu.Unlock()
	}
	s.app.metrics.standbys.Set(float64(len(wanted)))
}

func (s *standbys) newStandby(id plan.TaskID) *standby {
	ctx, cancel := context.WithCancel(context.Background())
	b := &standby{
		set: s, id: id, log: s.app.log.With().Stringer("task", id).Logger(), intake: newIntake(s.fetcher),
		cancel: cancel, done: make(chan struct{}), health: StandbyHealth{Task: id.String()},
	}
	go b.run(ctx)
	return b
}

// claim returns the stores that a standby has left for its task: all that have a changelog, in the order of the plan, or
// none. It is safe for concurrent use.
func (s *standbys) claim(id plan.TaskID) []*followed {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.handed[id]
	delete(s.handed, id)
	return w
}

// following returns the standbys in order. It is safe for concurrent use.
func (s *standbys) following() []*standby {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	out := slices.Collect(maps.Values(s.copies))
	slices.SortFunc(out, func(x, y *standby) int { return assign.CompareTasks(x.id, y.id) })
	return out
}

// close ends all standbys after a checkpoint of their stores.
func (s *standbys) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.settle(nil, nil)
	for _, stores := range s.handed {
		s.closeStores(stores)
	}
	s.fetcher.Close()
}

func (s *standbys) closeStores(stores []*followed) {
	for _, f := range stores {
		if err := f.store.Close(); err != nil {
			s.app.log.Warn().Err(err).Stringer("changelog", f.partition).Msg("closing a standby's store failed")
		}
	}
}

// run follows the changelogs until ctx ends. Then the stores are still open if the standby is whole.
func (b *standby) run(ctx context.Context) {
	defer close(b.done)
	for {
		err := b.followOnce(ctx)
		if ctx.Err() != nil {
			return
		}
		b.whole = false
		b.set.closeStores(b.stores)
		b.stores = nil
		b.mu.Lock()
		b.held, b.health.Following = 0, false
		b.mu.Unlock()
		wait := min(longestStandbyRetry, standbyRetry<<min(b.attempt, 10))
		b.attempt++
		b.log.Warn().Err(err).Dur("again_in", wait).Msg("a standby has failed; its task continues in another process")
		b.set.app.status.report(fmt.Errorf("standby of task %s: %w", b.id, err))
		if !pauseFor(ctx, wait) {
			return
		}
	}
}

// followOnce opens the stores and follows their changelogs until ctx ends or an error occurs.
func (b *standby) followOnce(ctx context.Context) error {
	if err := b.open(ctx); err != nil {
		return err
	}
	defer b.intake.close()
	for _, f := range b.stores {
		b.add(&f.feed, f.store.LogID().Topic, f.next, client.ResetFail)
	}
	ticker := time.NewTicker(standbyInterval)
	defer ticker.Stop()
	if err := b.keepDue(time.Now()); err != nil {
		return err
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-b.inbox.Ready():
			if err := b.apply(ctx); err != nil {
				return err
			}
		case <-ticker.C:
		}
		if err := b.keepDue(time.Now()); err != nil {
			return err
		}
		b.tell()
	}
}

// open opens the stores that have a changelog.
func (b *standby) open(ctx context.Context) error {
	a := b.set.app
	for _, spec := range a.plan.Of(b.id).Logged() {
		writer := &changelogWriter{partition: b.id.Partition}
		store, err := a.openStore(ctx, b.id, spec, writer)
		if err != nil {
			return fmt.Errorf("store %q: %w", spec.Name, err)
		}
		next, end, reason := store.RestoreFrom()
		b.stores = append(b.stores, &followed{
			name: spec.Name, store: store, writer: writer, feed: feed{partition: a.changelogPartition(b.id, spec), next: next, target: end, end: end},
		})
		b.log.Info().Str("store", spec.Name).Int64("offsets", end-next).Str("reason", string(reason)).Msg("a standby follows the changelog of a store")
	}
	b.whole = true
	b.tell()
	return nil
}

// apply applies fetched records. It checks ctx between chunks, because a task may wait for the stores.
func (b *standby) apply(ctx context.Context) error {
	b.take()
	for _, f := range b.stores {
		for ctx.Err() == nil {
			moved, err := f.fillState(b.set.app)
			if err != nil {
				return fmt.Errorf("changelog of store %q: %w", f.name, err)
			}
			if !moved {
				break
			}
			if err := f.store.Follow(f.chunk.Records, f.chunk.Next, f.chunk.LeaderEpoch); err != nil {
				b.whole = false
				return fmt.Errorf("store %q: %w", f.name, err)
			}
			f.next = max(f.next, f.chunk.Next)
		}
	}
	return nil
}

// keepDue makes checkpoints: when a store has caught up for the first time, and then at each checkpoint interval.
func (b *standby) keepDue(now time.Time) error {
	for _, f := range b.stores {
		switch {
		case f.keptAt.IsZero():
			if f.next < f.target {
				continue
			}
			b.log.Info().Str("store", f.name).Int64("offset", f.next).Msg("a standby has caught up with a store")
		case now.Sub(f.keptAt) < b.set.app.checkpointInterval(b.id):
			continue
		}
		if f.next >= f.end {
			f.store.CaughtUp(now)
		}
		if err := f.store.Keep(); err != nil {
			b.whole = false
			return fmt.Errorf("store %q: %w", f.name, err)
		}
		f.keptAt = now
		b.attempt = 0
	}
	return nil
}

// tell updates the health and the metrics, and requests another assignment when the task can move to this process.
func (b *standby) tell() {
	a := b.set.app
	h := StandbyHealth{Task: b.id.String(), WarmUp: b.warmUp.Load(), Following: b.whole}
	held, warm := uint64(0), b.whole
	for _, f := range b.stores {
		lag := max(0, f.end-f.next)
		h.Lag += lag
		h.Stores = append(h.Stores, StandbyStore{Store: f.name, Offset: f.next, End: f.next + lag})
		a.metrics.standbyLag.WithLabelValues(h.Task, f.name).Set(float64(lag))
		held += uint64(f.next)
		warm = warm && !f.keptAt.IsZero()
	}
	b.mu.Lock()
	b.health, b.held = h, held
	b.mu.Unlock()
	if warm && h.WarmUp && h.Lag <= *a.cfg.AcceptableRecoveryLag && time.Since(b.asked) >= askAgain {
		b.asked = time.Now()
		b.log.Info().Int64("lag", h.Lag).Msg("a standby has caught up; requesting its task")
		a.group.Rejoin()
	}
}

// reached returns the sum of the offsets that the stores have reached.
func (b *standby) reached() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.held
}
