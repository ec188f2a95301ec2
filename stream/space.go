package stream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/state"
)

// spaceInterval is the time between two checks of a task that waits for free space.
const spaceInterval = 100 * time.Millisecond

// room returns an error if the disk has no space for open stores. Some backends cannot tell.
func (a *App) room() error {
	if b, ok := a.disk.(interface{ Room() error }); ok {
		return b.Room()
	}
	return nil
}

// lookUpWithRoom calls lookUp when the disk has space for the stores of the task. A task without space waits as if it
// was being opened: it stays in this process, which stays in the group, and it keeps no transaction open.
func (a *App) lookUpWithRoom(ctx context.Context, r *running) error {
	for {
		if err := a.awaitSpace(ctx, r.id); err != nil {
			return err
		}
		err := a.lookUp(ctx, r)
		if !errors.Is(err, state.ErrNoSpace) || a.room() == nil {
			return err
		}
		r.result.close() // the disk has become full in the meantime
	}
}

// awaitSpace waits until the disk has space for the stores of a task. It fails after Config.DiskTimeout.
func (a *App) awaitSpace(ctx context.Context, id plan.TaskID) error {
	full := a.room()
	if full == nil || !a.onDisk(id) {
		return nil
	}
	a.countWaiting(1, full)
	defer a.countWaiting(-1, nil)
	for begin := time.Now(); pauseFor(ctx, spaceInterval); {
		if a.room() == nil {
			return nil
		}
		if time.Since(begin) >= a.cfg.DiskTimeout {
			return fmt.Errorf("the disk was full for %v (Config.DiskTimeout): %w", a.cfg.DiskTimeout, full)
		}
	}
	return ctx.Err()
}

// countWaiting changes the number of tasks that wait for space. It reports the first one, and when none waits any longer.
func (a *App) countWaiting(change int, full error) {
	a.mu.Lock()
	a.waiting += change
	now := a.waiting
	a.mu.Unlock()
	switch {
	case now == 1 && change > 0:
		a.metrics.outOfSpace.Set(1)
		a.log.Warn().Err(full).Dur("at_most", a.cfg.DiskTimeout).Msg("the disk is full; tasks with state wait for free space")
		a.status.setOutOfSpace(true)
		a.status.report(full)
	case now == 0:
		a.metrics.outOfSpace.Set(0)
		a.status.setOutOfSpace(false)
		if a.room() == nil {
			a.log.Info().Msg("the disk has free space again")
		}
	}
}

// checkSpace returns an error if a task of the worker cannot continue because its stores have no space.
func (w *worker) checkSpace() error {
	full := w.app.room()
	if full == nil {
		return nil
	}
	for _, r := range w.tasks {
		if r.phase != phaseOpening && w.app.onDisk(r.id) {
			return fmt.Errorf("task %s: %w", r.id, full)
		}
	}
	return nil
}

// onDisk reports whether a task has stores on disk.
func (a *App) onDisk(id plan.TaskID) bool {
	return slices.ContainsFunc(a.plan.Of(id).Stores, func(spec state.Spec) bool { return !spec.InMemory })
}
