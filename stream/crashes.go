package stream

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/stream/internal/pause"
)

// Deploys and autoscalers stop processes all the time, and that must not look like a crash. So a process leaves two traces while it runs, and
// removes them when it is stopped: a file in its state directory for its next start, and a [plantopic.Intent] in the cluster.

const (
	runningFile = "running"
	// The file is written every lifeStep, until the process has run for longLife.
	lifeStep, longLife = 10 * time.Second, 15 * time.Minute
	// intentTimeout limits how long a stop waits for a cluster that does not answer.
	intentTimeout = 2 * time.Second
)

// markRunning creates the file, and counts a crash if it is already there. Call end when the app has ended, which removes the file unless that
// was a crash.
//
// The file has two numbers: the crashes in a row before this process, and the seconds for which it has run. A process that is killed
// cannot say when that happened, so it updates the file until it has run for so long that its crash would not be one of a row.
func (a *App) markRunning() (end func(crashed bool)) {
	if a.cfg.StateDir == "" {
		return func(bool) {}
	}
	path := filepath.Join(a.cfg.StateDir, runningFile)
	var crashes, seconds int
	if text, err := os.ReadFile(path); err == nil {
		_, _ = fmt.Sscan(string(text), &crashes, &seconds) // a crash can leave the file empty
		lived := time.Duration(seconds) * time.Second
		crashes = crashesInRow(crashes, lived)
		a.monitor.StartedAfterCrash(crashes, lived)
	}
	succeeds := func(err error) bool {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			a.monitor.Log.Warn().Err(err).Msg("the next start will not know whether this process has crashed")
		}
		return err == nil
	}
	write := func(lived time.Duration) bool {
		return succeeds(os.WriteFile(path, fmt.Appendln(nil, crashes, int(lived.Seconds())), 0o644))
	}
	works := succeeds(os.MkdirAll(a.cfg.StateDir, 0o755)) && write(0)
	stop := start(func(ctx context.Context) {
		for lived := lifeStep; works && lived <= longLife && pause.For(ctx, lifeStep); lived += lifeStep {
			works = write(lived)
		}
	})
	return func(crashed bool) {
		stop()
		if !crashed {
			succeeds(os.Remove(path))
		}
	}
}

// keepIntent notes that the app runs, at once and after each rebalance, until ctx ends.
func (a *App) keepIntent(ctx context.Context, p *process) {
	if !a.monitor.KnowsOfCrash() {
		if err := a.countCrashesInCluster(ctx, p); err != nil && ctx.Err() == nil {
			a.monitor.Log.Info().Err(err).Msg("checking whether the previous process has crashed failed")
		}
	}
	a.writeIntent(ctx, p, plantopic.Running)
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.rebalanced:
		}
		if slices.Contains(a.monitor.Owned(), plan.TaskID{}) { // one process is enough
			a.writeIntent(ctx, p, plantopic.Running)
		}
	}
}

// countCrashesInCluster notices the crashes that markRunning can't, because there is no state directory or it was lost.
// If this process is alone in its group and the app is still meant to run, the previous process has crashed.
func (a *App) countCrashesInCluster(ctx context.Context, p *process) error {
	group, err := p.client.DescribeGroup(ctx, a.cfg.AppID)
	if err != nil || len(group.Members) > 1 {
		return err
	}
	life, err := plantopic.ReadLife(ctx, p.client, a.cfg.AppID)
	if err != nil {
		return err
	}
	now := a.cfg.tuning.Now()
	crashes := 0
	if life.Intent == plantopic.Running {
		// Nobody has recorded when the previous process died, so its life includes the wait for this restart.
		lived := min(now.Sub(life.CrashesTime), longLife).Round(time.Second)
		crashes = crashesInRow(life.Crashes, lived)
		a.monitor.StartedAfterCrash(crashes, lived)
	}
	if crashes == 0 && life.Crashes == 0 {
		return nil
	}
	return plantopic.WriteCrashes(ctx, p.client, a.cfg.AppID, crashes, now)
}

// crashesInRow adds a process's crash to the earlier ones. A crash after a long life starts a new count.
func crashesInRow(earlier int, lived time.Duration) int {
	if lived >= longLife {
		return 1
	}
	return earlier + 1
}

// writeIntent does not give up when ctx ends, so that a write of Running cannot overtake that of Stopped.
func (a *App) writeIntent(ctx context.Context, p *process, intent plantopic.Intent) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), intentTimeout)
	defer cancel()
	found, err := p.client.Topics(ctx, plan.ManifestTopicName(a.cfg.AppID))
	if err == nil && len(found) > 0 {
		err = plantopic.WriteIntent(ctx, p.client, a.cfg.AppID, intent, a.cfg.tuning.Now())
	}
	if err != nil {
		a.monitor.Log.Info().Err(err).Str("intent", string(intent)).Msg("writing to the plan topic failed, so the console may confuse a stop with a crash")
	}
}
