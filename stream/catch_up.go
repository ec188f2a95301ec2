package stream

import (
	"context"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
)

const catchUpInterval = 200 * time.Millisecond

// awaitCatchUp starts the corrections that follow a reset or a restore, once all tables include the input that exists now.
// That covers whatever the app had read before it was rewound.
func (a *App) awaitCatchUp(ctx context.Context, p *process) {
	if !slices.ContainsFunc(p.startup.Deployment().Backfills, func(b plan.Backfill) bool { return b.AwaitsInput }) {
		return
	}
	a.monitor.Log.Info().Msg("the app was reset or restored, and will correct its keyed outputs once it has caught up with its input")
	catchUp := progress.NewCatchUp(a.plan, a.cfg.AppID)
	for range pause.Every(ctx, catchUpInterval) {
		s, err := p.poller.Ends(ctx, catchUp.Topics)
		if err == nil && catchUp.Observe(s) { // outages are reported elsewhere
			p.hasCaughtUp.Store(true)
			p.wakeWorkers()
			return
		}
	}
}
