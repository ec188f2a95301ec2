package program

import (
	"context"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/stream/internal/monitor"
	"github.com/leatlog/leat/stream/internal/pause"
)

// progressInterval is the time between two lines about the progress with a backlog.
const progressInterval = 5 * time.Second

// showProgress logs the progress with a backlog or a rebuild until ctx ends. The app does that itself, but
// on a terminal it logs only problems.
func (r *Running) showProgress(ctx context.Context) {
	loggedWait := false
	for r.Config.Logger.GetLevel() > zerolog.InfoLevel && pause.For(ctx, progressInterval) {
		switch h := r.App.Health(); {
		case h.WaitsForOthers:
			if !loggedWait {
				r.log.Info().Msg(monitor.WaitingMessage)
			}
			loggedWait = true
		case h.Rebuild != nil:
			r.log.Info().Msg("rebuilding " + h.Rebuild.String())
		case h.CatchUp != nil:
			r.log.Info().Msg("catching up: " + h.CatchUp.String())
		}
	}
}
