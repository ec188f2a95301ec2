// Package standby keeps copies of the state of other processes' tasks, so that these tasks can move here without a long
// restore. Each standby has its own goroutine, so neither workers nor other standbys wait for it. Package changelog
// explains how a store follows its changelog.
package standby

import (
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/state/changelog"
	"github.com/leatlog/leat/stream/internal/engine/assign"
	"github.com/leatlog/leat/stream/internal/engine/worker"
	"github.com/leatlog/leat/stream/internal/process/intake"
	"github.com/leatlog/leat/stream/internal/process/wiring"
	"github.com/leatlog/leat/stream/report"
)

const (
	// standbyInterval is how often an idle standby reports its progress.
	standbyInterval = 500 * time.Millisecond
	// askAgain is how often a warm-up standby that has caught up repeats its request for a rebalance.
	askAgain = 10 * time.Second
)

// Config configures a [Set].
type Config struct {
	wiring.Base
	// Worker opens the stores, in the same way as for a task.
	Worker *worker.Config
	// Fetcher is shared by all standbys. The Set closes it.
	Fetcher *client.Fetcher
	Damages intake.Judge
	// Rejoin requests a rebalance. It is called when a warm-up standby is at most AcceptableLag offsets behind.
	Rejoin        func()
	AcceptableLag int64
	// IsHalted reports whether the standbys must keep their stores closed, see package rescue.
	IsHalted func() bool
}

// Set manages a process's standbys. Settle, Follow and Close must be called from one goroutine. The other methods are
// safe for concurrent use.
type Set struct {
	cfg Config
	// applying limits how many standbys decode records at once, so memory use doesn't grow with the
	// number of standbys.
	applying *semaphore.Weighted

	mu     sync.Mutex
	copies map[plan.TaskID]*standby
	handed map[plan.TaskID][]*changelog.Store // stores of promoted standbys, until their tasks claim them
}

// standby keeps a copy of one task's stores by following their changelogs.
type standby struct {
	set    *Set
	id     plan.TaskID
	log    zerolog.Logger
	intake *intake.Intake
	cancel context.CancelFunc
	done   chan struct{} // closed when the goroutine has ended
	warmUp atomic.Bool   // the task will move to this process when the standby has caught up
	// checkpoints carries requests from [Set.Checkpoint]. The goroutine closes each channel when it has handled the request.
	checkpoints chan chan struct{}

	// Only the goroutine uses these until it ends.
	stores   []*followed // see [standby.lookUpNeeds]
	whole    bool        // all stores are open and valid
	reviewAt time.Time   // when to check again which stores the task needs; zero if that can't change
	asked    time.Time
	attempt  int

	// standing is for other goroutines. It is never nil.
	standing atomic.Pointer[standing]
}

// standing is a standby's progress at one moment. It is immutable.
type standing struct {
	health report.StandbyHealth
	held   uint64 // sum of the offsets that the plan's stores have reached
	warm   bool   // see [Set.AreWarm]
}

// followed is one of a standby's stores, with its changelog position.
type followed struct {
	name  string
	store *changelog.Store
	feed  *intake.Feed
	// next is the offset after the applied records, and target the end of the changelog when the store was opened.
	next, target int64
	keptAt       time.Time // the last checkpoint, or when the standby began
	hasCaughtUp  bool
	// isScanned is set if the task will scan the store for a backfill.
	isScanned bool
}

// end returns the end of the changelog, as far as it is known.
func (f *followed) end() int64 { return max(f.target, f.feed.End, f.next) }

// New returns a set without standbys.
func New(cfg Config) *Set {
	return &Set{cfg: cfg, applying: semaphore.NewWeighted(int64(max(2, runtime.GOMAXPROCS(0)))), copies: make(map[plan.TaskID]*standby), handed: make(map[plan.TaskID][]*changelog.Store)}
}

// Settle stops the standbys that are no longer wanted. If a standby's task is moving to this process, its stores stay
// open until the task calls Claim. Otherwise they are checkpointed and closed.
func (s *Set) Settle(wanted []assign.Standby, coming assign.Placement) {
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
			s.handed[b.id] = b.takeStores()
			s.mu.Unlock()
		} else {
			for _, f := range b.stores {
				if err := f.store.Keep(context.Background()); err != nil {
					b.log.Warn().Err(err).Str("store", f.name).Msg("the checkpoint of a standby's store failed; the next start restores more of it")
				}
			}
			s.closeStores(b.takeStores())
		}
		s.cfg.Monitor.Metrics.StandbyLag.DeletePartialMatch(prometheus.Labels{"task": b.id.String()})
	}
}

// Follow starts the wanted standbys that aren't running yet. Any tasks that have left this process must be closed
// first.
func (s *Set) Follow(wanted []assign.Standby) {
	for _, w := range wanted {
		s.closeStores(s.Claim(w.Task)) // release stores that were held for a task that moved away before opening
		s.mu.Lock()
		if s.copies[w.Task] == nil {
			s.copies[w.Task] = s.newStandby(w.Task)
		}
		s.copies[w.Task].warmUp.Store(w.WarmUp)
		s.mu.Unlock()
	}
	s.cfg.Monitor.Metrics.Standbys.Set(float64(len(wanted)))
}

func (s *Set) newStandby(id plan.TaskID) *standby {
	ctx, cancel := context.WithCancel(context.Background())
	b := &standby{
		set: s, id: id, log: s.cfg.Monitor.Log.With().Stringer("task", id).Logger(), intake: intake.New(s.cfg.Fetcher, s.cfg.Damages),
		cancel: cancel, done: make(chan struct{}), checkpoints: make(chan chan struct{}),
	}
	b.standing.Store(&standing{health: report.StandbyHealth{Task: id.String()}})
	go b.run(ctx)
	return b
}

// Claim hands over a promoted standby's stores to its task. It returns nil if there was no standby. The task may
// need other stores as well, or no longer need some of these.
func (s *Set) Claim(id plan.TaskID) []*changelog.Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.handed[id]
	delete(s.handed, id)
	return w
}

// Close stops all standbys and checkpoints their stores.
func (s *Set) Close() {
	s.Settle(nil, nil)
	s.CloseUnclaimed()
	s.cfg.Fetcher.Close()
}

// CloseUnclaimed closes the stores of promoted standbys whose tasks haven't claimed them. Those tasks will open the stores
// themselves.
func (s *Set) CloseUnclaimed() {
	s.mu.Lock()
	handed := maps.Clone(s.handed)
	clear(s.handed)
	s.mu.Unlock()
	for _, stores := range handed {
		s.closeStores(stores)
	}
}

func (s *Set) closeStores(stores []*changelog.Store) {
	for _, store := range stores {
		if err := store.Close(); err != nil {
			s.cfg.Monitor.Log.Warn().Err(err).Msg("closing a standby's store failed")
		}
	}
}

// takeStores removes the stores from the standby.
func (b *standby) takeStores() (stores []*changelog.Store) {
	for _, f := range b.stores {
		stores = append(stores, f.store)
	}
	b.stores = nil
	return stores
}

// run follows the changelogs until ctx ends, retrying after errors. If b.whole is set when it returns, the stores are
// still open and valid.
func (b *standby) run(ctx context.Context) {
	defer close(b.done)
	for {
		for b.set.cfg.IsHalted() {
			if !pause.For(ctx, standbyInterval) {
				return
			}
		}
		err := b.followOnce(ctx)
		if ctx.Err() != nil {
			return
		}
		b.whole = false
		b.set.closeStores(b.takeStores())
		health := b.standing.Load().health
		health.Following = false
		b.standing.Store(&standing{health: health})
		if err == nil {
			continue
		}
		b.attempt++
		wait := pause.Backoff{First: time.Second, Longest: 30 * time.Second}.After(b.attempt)
		b.log.Warn().Err(err).Stringer("again_in", wait.Round(time.Millisecond)).Msg("a standby has failed; its task continues in another process")
		b.set.cfg.Monitor.Report(fmt.Errorf("standby of task %s: %w", b.id, err))
		if !pause.For(ctx, wait) {
			return
		}
	}
}

// followOnce opens the stores and follows their changelogs until ctx ends or an error occurs. It returns nil if the
// process is halted.
func (b *standby) followOnce(ctx context.Context) error {
	defer b.intake.Close()
	if err := b.open(ctx); err != nil {
		return err
	}
	ticker := time.NewTicker(standbyInterval)
	defer ticker.Stop()
	for {
		if err := b.keepDue(b.set.cfg.Worker.Now()); err != nil {
			return err
		}
		b.tell()
		if b.set.cfg.IsHalted() {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-b.intake.Ready():
			if err := b.apply(ctx); err != nil {
				return err
			}
		case handled := <-b.checkpoints:
			err := b.keepAll(b.set.cfg.Worker.Now())
			close(handled)
			if err != nil {
				return err
			}
		case <-ticker.C:
		}
		if !b.reviewAt.IsZero() && time.Now().After(b.reviewAt) {
			if err := b.open(ctx); err != nil {
				return err
			}
		}
	}
}

// apply applies fetched records. It checks ctx between chunks, because a task may wait for the stores.
func (b *standby) apply(ctx context.Context) error {
	if err := b.set.applying.Acquire(ctx, 1); err != nil {
		return err
	}
	defer b.set.applying.Release(1)
	b.intake.Take()
	for _, f := range b.stores {
		for ctx.Err() == nil {
			chunk, err := f.feed.Next()
			if err != nil {
				return fmt.Errorf("changelog of store %q: %w", f.name, err)
			}
			if chunk == nil {
				break
			}
			err = f.store.CheckAge(b.set.cfg.Worker.Now())
			if err == nil {
				err = f.store.Follow(chunk.Records, chunk.Next, chunk.LeaderEpoch)
			}
			if err != nil {
				b.whole = false
				return fmt.Errorf("store %q: %w", f.name, err)
			}
			f.next = max(f.next, chunk.Next)
		}
	}
	return nil
}

// keepDue checkpoints each store once per checkpoint interval, and when it first catches up.
func (b *standby) keepDue(now time.Time) error {
	for _, f := range b.stores {
		switch {
		case !f.hasCaughtUp && f.next >= f.target:
			f.hasCaughtUp = true
			b.log.Debug().Str("store", f.name).Int64("offset", f.next).Msg("a standby has caught up with a store")
		case f.keptAt.IsZero():
			f.keptAt = now
			continue
		case now.Sub(f.keptAt) < b.set.cfg.Worker.CheckpointIntervalOf(b.id):
			continue
		}
		if err := b.keep(f, now); err != nil {
			return err
		}
	}
	return nil
}

func (b *standby) keepAll(now time.Time) error {
	for _, f := range b.stores {
		if err := b.keep(f, now); err != nil {
			return err
		}
	}
	return nil
}

// keep checkpoints a store.
func (b *standby) keep(f *followed, now time.Time) error {
	if f.next >= f.end() {
		f.store.CaughtUp(now)
	}
	if err := f.store.Keep(context.Background()); err != nil {
		b.whole = false
		return fmt.Errorf("store %q: %w", f.name, err)
	}
	if f.isScanned && f.hasCaughtUp {
		f.store.PrepareScans()
	}
	f.keptAt = now
	b.attempt = 0
	return nil
}

// tell updates the health and the metrics, and requests another assignment when the task can move to this process.
func (b *standby) tell() {
	cfg := b.set.cfg
	h := report.StandbyHealth{Task: b.id.String(), WarmUp: b.warmUp.Load(), Following: b.whole}
	held := uint64(0)
	warm := b.whole
	for _, f := range b.stores {
		lag := f.end() - f.next
		h.Lag += lag
		h.Stores = append(h.Stores, report.StandbyStore{Store: f.name, Offset: f.next, End: f.next + lag})
		cfg.Monitor.Metrics.StandbyLag.WithLabelValues(h.Task, f.name).Set(float64(lag))
		if slices.Contains(cfg.Worker.Plan.Of(b.id).Stores, f.store.Spec()) { // the leader doesn't count previous stores either
			held += uint64(f.next)
		}
		warm = warm && f.hasCaughtUp
	}
	warm = warm && h.Lag <= cfg.AcceptableLag
	b.standing.Store(&standing{health: h, held: held, warm: warm})
	if warm && h.WarmUp && time.Since(b.asked) >= askAgain {
		b.asked = time.Now()
		b.log.Info().Int64("lag", h.Lag).Msg("a standby has caught up; requesting its task")
		cfg.Rejoin()
	}
}

// all returns the current standbys, sorted by task.
func (s *Set) all() []*standby {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.copies), func(a, b *standby) int { return assign.CompareTasks(a.id, b.id) })
}

// AreWarm reports whether all standbys have restored their stores, and are each at most AcceptableLag offsets behind.
// It returns true if there are no standbys.
func (s *Set) AreWarm() bool {
	return !slices.ContainsFunc(s.all(), func(b *standby) bool { return !b.standing.Load().warm })
}

// Checkpoint makes the standbys checkpoint their stores, one after the other, until ctx ends. A promotion has to write out
// all rows that have arrived since the last checkpoint, so a call shortly before a handover shortens the pause.
func (s *Set) Checkpoint(ctx context.Context) {
	for _, b := range s.all() {
		handled := make(chan struct{})
		select {
		case b.checkpoints <- handled:
			<-handled
		case <-b.done:
		case <-ctx.Done():
		}
	}
}

// Following returns the standbys' health, sorted by task, and each standby's changelog offsets, summed over its
// stores.
func (s *Set) Following() (health []report.StandbyHealth, reached map[plan.TaskID]uint64) {
	reached = make(map[plan.TaskID]uint64)
	for _, b := range s.all() {
		now := b.standing.Load()
		health = append(health, now.health)
		reached[b.id] = now.held
	}
	return health, reached
}
