package handover

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/drain"
	"github.com/leatlog/leat/stream/internal/lifecycle/startup"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// host implements [transition.Host].
type host struct {
	cfg Config
	// rejoinedFor is the last revision for which the process has requested a census, and rejoinedAt is when it did.
	rejoinedFor int64
	rejoinedAt  time.Time
	// drainBegan is when this process began its deploy. progress is the drain's last measurement, unchanged since progressAt.
	drainBegan, progressAt time.Time
	progress               int64
	// cut is nil unless the deploy can need targets. stoppedAt is when the old tasks had stopped reading, or zero.
	cut       *startup.Cut
	stoppedAt time.Time
}

func (h *host) Now() time.Time { return time.Now() }

func (h *host) Rejoin(revision int64) {
	if revision != h.rejoinedFor || time.Since(h.rejoinedAt) > retryInterval {
		h.rejoinedFor = revision
		h.rejoinedAt = time.Now()
		h.cfg.Member.ReassignBefore(revision)
	}
}

func (h *host) BeginDeploy(ctx context.Context, c transition.Census) error {
	if c.IsRehearsal {
		h.cfg.Monitor.Log.Info().Msg("pausing the previous version briefly, to compare its stores with the rebuilt ones")
	} else if c.Serving > 0 {
		h.cfg.Monitor.Log.Info().Int("prepared", c.Prepared).Int("staying", c.Staying).Msg("taking over from the previous version")
	}
	h.beginAttempt()
	return h.cfg.Deployer.CreatePlanTopic(ctx)
}

// beginAttempt forgets what earlier attempts to deploy have measured.
func (h *host) beginAttempt() {
	h.drainBegan = time.Now()
	h.progressAt = h.drainBegan
	h.cut = h.cfg.Deployer.Checker().NewCut()
	h.stoppedAt = time.Time{}
}

func (h *host) isOverdue() bool { return time.Since(h.drainBegan) > h.cfg.DrainTimeout }

func (h *host) NeedsDrain(ctx context.Context, targets plan.Offsets) (_ bool, err error) {
	if h.isOverdue() {
		return false, nil
	}
	if h.stoppedAt.IsZero() {
		h.stoppedAt = time.Now()
	}
	var remaining int64
	if h.cut != nil && len(targets) > 0 { // check these first, because reaching them puts records in flight
		if remaining, err = h.cut.Remaining(ctx, targets); err != nil {
			return false, err
		}
	}
	var inFlight drain.InFlight
	places := h.cfg.Deployer.Checker().PlacesToDrain()
	if h.cfg.Deployer.IsRescaling() {
		places.All = append(places.All, h.cfg.Rescale.PlacesToEmpty()...)
	}
	if len(places.All) > 0 {
		if inFlight, err = h.cfg.Drain.InFlight(ctx, places.All); err != nil {
			return false, err
		}
	}
	if progress := inFlight.Progress - remaining; progress != h.progress {
		h.progress = progress
		h.progressAt = time.Now()
	}
	isRequired := func(p manifest.WaitingPlace) bool { return slices.Contains(places.Required, p) }
	if slices.ContainsFunc(inFlight.Places, isRequired) || (remaining > 0 && h.cut.IsRequired()) {
		return true, nil
	}
	hasWork := len(inFlight.Places) > 0 || remaining > 0
	return hasWork && time.Since(h.progressAt) < h.cfg.DrainPatience, nil
}

func (h *host) ChooseTargets(ctx context.Context) (plan.Offsets, error) {
	if h.cut == nil || h.isOverdue() {
		return nil, nil
	}
	// Give producers as much time to write an earlier record as an ordered operator would.
	allowance := min(h.cfg.OrderDelay, h.cfg.DrainTimeout/2)
	if !pause.For(ctx, time.Until(h.stoppedAt.Add(allowance))) {
		return nil, ctx.Err()
	}
	return h.cut.Choose(ctx)
}

func (h *host) FollowTargets(targets plan.Offsets) { h.cfg.SetTargets(targets) }

func (h *host) Verify(ctx context.Context, r transition.Record, isRehearsal bool, seal transition.Seal) (transition.Outcome, error) {
	if err := h.cfg.CheckTopics(ctx); err != nil {
		return transition.Outcome{}, err
	}
	if h.cfg.Deployer.IsRescaling() {
		return h.cfg.Rescale.Verify(ctx)
	}
	manifest, err := h.cfg.Deployer.Verify(ctx, r, isRehearsal, func() (_ deploy.Outcome, err error) {
		var missed plan.Offsets
		if h.cut != nil {
			if missed, err = h.cut.Verify(ctx); err != nil {
				return deploy.Outcome{}, err
			}
		}
		return h.cfg.Rebuild.Finish(ctx, missed, seal)
	})
	return transition.Outcome{Manifest: manifest}, err
}

func (h *host) Rehearsed() { h.cfg.Member.ChangeStatus(transition.Rehearsing, transition.Prepared) }

func (h *host) Finish(ctx context.Context, _ transition.Record) error { return h.cfg.Finish(ctx) }

func (h *host) Abandoned(op transition.Operation, why string) {
	if op.Kind == transition.Save { // the app is unaffected, and the command reports its own failure
		h.cfg.Monitor.Log.Info().Msg("ending a save's pause, because " + why)
		return
	}
	err := fmt.Errorf("a %s was abandoned before its commit, because %s", op.Kind, why)
	h.cfg.Monitor.Log.Warn().Str("phase", string(op.Phase)).Str("owner", op.Owner).Msg(err.Error())
	h.cfg.Monitor.Report(err)
}
