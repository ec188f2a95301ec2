package stream

import (
	"context"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/engine/progress"
)

const catchUpInterval = 200 * time.Millisecond

// awaitCatchUp starts the corrections that follow a reset or a restore, once all tables include the input that exists now.
// That covers whatever the app had read before it was rewound.
func (a *App) awaitCatchUp(ctx context.Context, p *process) {
	if !p.startup.Deployment().AwaitsInput() {
		return
	}
	a.monitor.Log.Info().Msg("the app was reset or restored, so its keyed outputs wait until it has caught up with its input and with event time")
	catchUp := progress.NewCatchUp(a.plan, a.cfg.AppID, progress.Limits{Idle: a.cfg.IdleTimeout})
	for range pause.Every(ctx, catchUpInterval) {
		s, err := p.poller.Ends(ctx, catchUp.Topics)
		catchUp.Ended = p.meter.HasEnded()
		if err == nil && catchUp.Observe(s) { // outages are reported elsewhere
			p.hasCaughtUp.Store(true)
			p.wakeWorkers()
			return
		}
	}
}
