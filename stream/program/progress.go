package program

import (
	"context"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/stream/internal/pause"
)

// progressInterval is the time between two lines about the progress with a backlog.
const progressInterval = 5 * time.Second

// showProgress logs the progress with a backlog until ctx ends. The app does that itself, but on a terminal it logs only problems.
func (r *Running) showProgress(ctx context.Context) {
	for r.Config.Logger.GetLevel() > zerolog.InfoLevel && pause.For(ctx, progressInterval) {
		if catchUp := r.App.Health().CatchUp; catchUp != nil {
			r.log.Info().Msg("catching up: " + catchUp.String())
		}
	}
}
