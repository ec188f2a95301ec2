package program

import (
	"context"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/stream/internal/pause"
)

// progressInterval is the time between two lines about the progress of a replay.
const progressInterval = 5 * time.Second

// showProgress logs the progress of replays until ctx ends. The app does that itself, but on a terminal it logs only problems.
func (r *Running) showProgress(ctx context.Context) {
	for r.Config.Logger.GetLevel() > zerolog.InfoLevel && pause.For(ctx, progressInterval) {
		if replay := r.App.Health().Replay; replay != nil {
			r.log.Info().Msg("catching up: " + replay.String())
		}
	}
}
