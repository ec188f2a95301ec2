package stream

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/health/status"
)

const (
	// keepUnusedStores is how long a process keeps a store that it no longer needs. Tasks often return soon, as in a rolling
	// restart. Kafka Streams' state.cleanup.delay.ms has the same default.
	keepUnusedStores = 10 * time.Minute
	// slowReadsShare is the share of the workers' time above which waiting for the disk is reported.
	slowReadsShare = 1.0 / 3
)

// removeUnusedStores deletes the files of tasks that have moved away, and of stores that a deploy has removed, until ctx is done.
func (a *App) removeUnusedStores(ctx context.Context, p *process) {
	disk, canRemove := p.disk.(interface {
		RemoveUnused(time.Duration, func(task, store string) bool) ([]string, error)
	})
	period := a.cfg.tuning().KeepUnusedStores
	for canRemove && pause.For(ctx, period/10) {
		if view, _ := p.member.View(); a.State() != Running || !view.Census.Admits(p.Deployer.Program()) {
			continue // the process doesn't know yet which tasks it will get
		}
		owned := a.monitor.Owned()
		removed, err := disk.RemoveUnused(period, func(task, store string) bool {
			i := slices.IndexFunc(owned, func(id plan.TaskID) bool { return id.String() == task })
			return i >= 0 && slices.ContainsFunc(a.plan.Of(owned[i]).Stores, func(s state.Spec) bool { return s.Name == store })
		})
		if len(removed) > 0 {
			a.monitor.Log.Info().Strs("stores", removed).Msg("deleted local copies that this process no longer needs")
		}
		if err != nil {
			a.monitor.Log.Warn().Err(err).Msg("could not delete an unused store; it only takes up disk space")
		}
	}
}

// watchDiskReads reports if the workers spend much of their time waiting for the disk, until ctx is done.
func (a *App) watchDiskReads(ctx context.Context, p *process) {
	disk, measures := p.disk.(interface{ ReadWait() time.Duration })
	if !measures {
		return
	}
	wasSlow := false
	interval := a.cfg.tuning().Patience
	for before := disk.ReadWait(); pause.For(ctx, interval); {
		waited := disk.ReadWait() - before
		before += waited
		a.monitor.Metrics.DiskWait.Add(waited.Seconds())
		var found []status.Problem
		if share := waited.Seconds() / interval.Seconds() / float64(len(p.runners)); share > slowReadsShare {
			detail := fmt.Sprintf("the workers spend %.0f%% of their time waiting for lookups", 100*min(1, share))
			found = append(found, status.Problem{Kind: status.SlowDiskReads, Detail: detail})
			if !wasSlow {
				a.monitor.Log.Warn().Msg("disk reads are limiting this process, because " + detail + ": give it more memory or a faster disk, or run more processes")
			}
		}
		a.monitor.SetProblems("disk reads", found...)
		wasSlow = len(found) > 0
	}
}
