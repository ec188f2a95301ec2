package worker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/state/changelog"
)

// A restore reports its progress to the observer every reportInterval, and logs it every logInterval.
const (
	reportInterval = 500 * time.Millisecond
	logInterval    = 10 * time.Second
)

// restore tracks one store's progress through its changelog. Package changelog explains where a restore begins and
// ends.
type restore struct {
	store            *changelog.Store
	name             string
	feed             Feed
	begin            int64         // offset at which the restore began
	level            zerolog.Level // log level for the start and end messages
	reported, logged time.Time
	// checkpointed is when the restore began, or last saved its progress. isDue is set while it must do so again.
	checkpointed time.Time
	isDue        bool
}

// done reports whether the store has reached the end of its changelog.
func (r *restore) done() bool {
	next, end, _ := r.store.RestoreFrom()
	return next >= end
}

func (r *restore) apply(chunk *Chunk, now time.Time) error {
	if err := r.store.CheckAge(now); err != nil {
		return err
	}
	return r.store.Restore(chunk.Records, chunk.Next, chunk.LeaderEpoch)
}

// beginRestore starts to fetch the changelog of a store, unless the store is complete.
func (t *Task) beginRestore(store int) {
	w := t.worker
	s := t.Stores[store]
	spec := t.Sub.Stores[store]
	next, end, reason := s.RestoreFrom()
	if next >= end {
		return
	}
	message := "restoring a store from its changelog"
	if reason == changelog.FromStandby {
		message = "restoring the rest of a store after its standby copy"
	}
	r := &restore{store: s, name: spec.Name, begin: next, level: restoreLevel(end-next, reason), logged: w.now, checkpointed: w.now}
	w.log.WithLevel(r.level).Stringer("task", t.ID).Str("store", spec.Name).Int64("offsets", end-next).Str("reason", string(reason)).Msg(message)
	t.report(r)
	r.feed = w.cluster.FetchChangelog(w.cfg.Changelog(t.ID, spec), s.LogID().Topic, next)
	t.restores = append(t.restores, r)
}

// restoreLevel returns the log level for a restore. Most starts restore a few records for every store, and lines about those
// would hide the ones that matter: a restore that takes noticeable time, or one that has to discard a checkpoint.
func restoreLevel(offsets int64, reason changelog.Reason) zerolog.Level {
	const noticeable = 100_000
	if offsets >= noticeable || reason == changelog.BeforeStart || reason == changelog.TooOld || reason == changelog.AfterEnd ||
		reason == changelog.Diverged {
		return zerolog.InfoLevel
	}
	return zerolog.DebugLevel
}

// restore runs one time slice of a task that is restoring. It starts the task when all stores are complete.
func (t *Task) restore() (worked bool, err error) {
	if slices.ContainsFunc(t.restores, func(r *restore) bool { return r.isDue }) {
		return t.checkpointRestore()
	}
	for _, r := range t.restores {
		chunk, err := r.feed.Next()
		if err == nil && chunk != nil {
			err = r.apply(chunk, t.worker.cfg.Now())
		}
		if err != nil {
			return worked, fmt.Errorf("task %s: restore store %q: %w", t.ID, r.name, err)
		}
		if chunk != nil {
			worked = true
			t.report(r)
			r.isDue = t.worker.now.Sub(r.checkpointed) >= t.worker.cfg.CheckpointIntervalOf(t.ID)
			if isLarge(r.feed) {
				r.feed.(CompactFeed).Release()
			}
		}
	}
	t.restores = slices.DeleteFunc(t.restores, func(r *restore) bool {
		if r.done() {
			r.feed.Close()
		}
		return r.done()
	})
	if len(t.restores) > 0 {
		return worked, nil
	}
	if finished, err := t.saveStores((*changelog.Store).Restored); !finished || err != nil {
		return worked || finished, err
	}
	for i, s := range t.Stores {
		strays := s.TakeStrays()
		for range strays.Count {
			t.worker.cfg.Observer.Dropped(t.Sub.Stores[i].Name, plan.DropError, fmt.Errorf("partition %d: %w", t.ID.Partition, strays.First))
		}
	}
	if err := t.Operators.Start(t.worker.state >= Searching); err != nil {
		return true, err
	}
	t.locator.Store(t.Operators.Processor())
	t.run()
	t.worker.log.Debug().Stringer("task", t.ID).Msg("the task is running")
	return true, nil
}

// checkpointRestore saves the progress of all of the task's stores in the background, so that a crash doesn't undo it.
func (t *Task) checkpointRestore() (worked bool, err error) {
	if finished, err := t.saveStores((*changelog.Store).Keep); !finished || err != nil {
		return finished, err
	}
	for _, r := range t.restores {
		r.checkpointed = t.worker.now
		r.isDue = false
	}
	return true, nil
}

// saveStores calls save for each store in the background, and reports whether that has finished. Writing restored
// stores to disk can take minutes. Closing the task cancels it, so that the worker's other tasks aren't blocked.
func (t *Task) saveStores(save func(*changelog.Store, context.Context) error) (finished bool, err error) {
	finished = t.background(func(ctx context.Context) error {
		for _, s := range t.Stores {
			if err := save(s, ctx); err != nil {
				return fmt.Errorf("task %s: %w", t.ID, err)
			}
		}
		return nil
	})
	if !finished {
		return false, nil
	}
	return true, t.found.err
}

// report reports the progress of a restore.
func (t *Task) report(r *restore) {
	w := t.worker
	next, end, _ := r.store.RestoreFrom()
	if r.done() {
		w.log.WithLevel(r.level).Stringer("task", t.ID).Str("store", r.name).Int64("offsets", end-r.begin).Msg("restored a store")
	} else if w.now.Sub(r.reported) < reportInterval {
		return
	} else if w.now.Sub(r.logged) >= logInterval {
		r.logged = w.now
		r.level = zerolog.InfoLevel
		w.log.Info().Stringer("task", t.ID).Str("store", r.name).Int64("restored", next-r.begin).Int64("of", end-r.begin).Msg("restoring a store")
	}
	r.reported = w.now
	w.cfg.Observer.Restoring(t.ID, r.name, next-r.begin, end-r.begin)
}
