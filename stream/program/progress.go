package program

import (
	"context"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// progressInterval is how often progress through a backlog is logged.
const progressInterval = 5 * time.Second

// showProgress logs progress through a backlog or rebuild, until ctx is done. It is needed on a terminal, where the
// app's own progress messages are filtered out.
func (r *Running) showProgress(ctx context.Context) {
	loggedWait := ""
	for r.Config.Logger.GetLevel() > zerolog.InfoLevel && pause.For(ctx, progressInterval) {
		switch h := r.App.Health(); {
		case h.WaitsForOthers:
			i := slices.IndexFunc(h.Problems, func(p status.Problem) bool { return p.Kind == status.OtherVersion })
			if i >= 0 && h.Problems[i].Detail != loggedWait {
				loggedWait = h.Problems[i].Detail
				r.log.Info().Msg(loggedWait)
			}
		case h.Rebuild != nil:
			r.log.Info().Msg("rebuilding " + h.Rebuild.String())
		case h.CatchUp != nil:
			r.log.Info().Msg("catching up: " + h.CatchUp.String())
		}
	}
}
