package rebuild

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
)

// Some rebuilds may finish only once the serving program has stopped; see cut.Rebuild.AwaitsStop. During the cutover,
// only the new leader of the app's group knows that, so it tells the other processes through the rebuild's plan topic.
// The record holds the cut's number, which makes it obsolete if the serving program comes back and commits again.

func (f *Follower) finalCutKey() string { return f.app + "/final-cut" }

// AwaitsFinalCut reports whether the rebuild can't finish at its current cut without [Follower.DeclareFinal].
func (f *Follower) AwaitsFinalCut() bool {
	f.reading.Lock()
	defer f.reading.Unlock()
	current := f.Cut()
	return f.rebuild.AwaitsStop() && current != nil && current.Step.Cut != f.finalCut
}

// ServingHasStopped reports whether the serving app's group is empty.
func (f *Follower) ServingHasStopped(ctx context.Context) (bool, error) {
	return hasStopped(ctx, f.cfg.Client, f.cfg.Serving.App)
}

// DeclareFinal tells all of the rebuild's processes that the serving program has stopped at the current cut. It does
// nothing if the rebuild hasn't started yet, so repeat it for as long as [Follower.AwaitsFinalCut] returns true.
func (f *Follower) DeclareFinal(ctx context.Context) error {
	if started, err := f.hasStarted(ctx); err != nil || !started {
		return err
	}
	number := strconv.AppendInt(nil, f.Cut().Step.Cut, 10)
	return plantopic.Write(ctx, f.cfg.Client, f.app, f.finalCutKey(), number, time.Now())
}

// readFinalCut updates f.finalCut. The caller must hold f.reading.
func (f *Follower) readFinalCut(ctx context.Context) error {
	if !f.rebuild.AwaitsStop() {
		return nil
	}
	if started, err := f.hasStarted(ctx); err != nil || !started {
		return err
	}
	values, end, err := plantopic.Values(ctx, f.cfg.Client, f.app, f.finalCutKey(), f.ownPlanRead)
	if err != nil {
		return err
	}
	for _, value := range values {
		f.finalCut, err = strconv.ParseInt(string(value), 10, 64)
		if err != nil {
			return fmt.Errorf("read the record %q in the rebuild's plan topic: %w", f.finalCutKey(), err)
		}
	}
	f.ownPlanRead = end
	return nil
}

// hasStarted reports whether the rebuild's plan topic exists.
func (f *Follower) hasStarted(ctx context.Context) (bool, error) {
	found, err := f.cfg.Client.Topics(ctx, plan.ManifestTopicName(f.app))
	return len(found) > 0, err
}
