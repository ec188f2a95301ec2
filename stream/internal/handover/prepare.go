package handover

import (
	"context"
	"errors"
	"time"

	"github.com/leatlog/leat/internal/health/monitor"
	"github.com/leatlog/leat/internal/lifecycle/drain"
	"github.com/leatlog/leat/internal/lifecycle/transition"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/report"
)

const (
	// prepareInterval is how often a candidate checks whether it is prepared.
	prepareInterval = 100 * time.Millisecond
	// recheckInterval is how often a candidate checks whether its deploy would now be refused.
	recheckInterval = 5 * time.Second
	// lagTolerance is how long a prepared candidate's rebuild may lag, as it does while other candidates join it.
	lagTolerance = 20 * time.Second
)

// prepare waits for a delay, and makes the candidate prepared as soon as it is. It then keeps checking the deploy until
// ctx ends. The sooner it finds a refusal, the more old processes are left to continue.
func (h *Handover) prepare(ctx context.Context, delay time.Duration) error {
	checker := h.cfg.Deployer.Checker()
	lap := h.cfg.Drain.NewLap(checker.PlacesToDrain().Required)
	targets := &rehearsal{checker: checker, patience: h.cfg.DrainPatience + h.cfg.CommitInterval}
	checked := time.Now()
	wasClose := checked
	for ; pause.For(ctx, delay); delay = prepareInterval {
		if h.cfg.IsRebuildFailing() { // a handover would hold the app, and wait in vain for the rebuild
			h.withdraw("the next version can't take over, because its rebuild is failing")
			continue
		}
		if view, _ := h.cfg.Member.View(); view.Census.Serving == 0 || view.Census.IsChanging() {
			wasClose = time.Now()
			continue // the successor makes the final checks
		}
		isClose := h.cfg.Rebuild == nil || h.cfg.Rebuild.IsClose()
		if isClose {
			wasClose = time.Now()
		} else if time.Since(wasClose) > lagTolerance && h.cfg.Member.Status() == transition.Prepared {
			h.withdraw("the next version can't take over, because its rebuild has fallen behind")
		}
		isDue := isClose && h.cfg.AreWarm() && h.cfg.Member.Status() == transition.Preparing
		if isDue && !h.canHandOver(ctx, lap, targets) {
			isDue = false
		}
		if !isDue && time.Since(checked) < recheckInterval {
			continue
		}
		checked = time.Now()
		err := checker.Recheck(ctx)
		if _, isRefused := errors.AsType[*report.PlanError](err); isRefused {
			return err
		}
		if err != nil {
			h.logWait(ctx, err)
		} else if isDue {
			h.cfg.Monitor.SetDeployWait(monitor.WaitingMessage)
			h.cfg.Member.ChangeStatus(transition.Preparing, transition.Prepared)
		}
	}
	return nil
}

// withdraw makes the candidate unready, and stops it from counting towards its version's majority.
func (h *Handover) withdraw(reason string) {
	if h.cfg.Member.Status() == transition.Prepared {
		h.log.Warn().Msg(reason)
	}
	h.cfg.Member.ChangeStatus(transition.Prepared, transition.Preparing)
	h.cfg.Monitor.SetWaitsForOthers(false)
	h.cfg.Monitor.SetDeployWait(reason)
}

// canHandOver reports whether the previous version is fit to do its part, and logs the reason if it isn't.
func (h *Handover) canHandOver(ctx context.Context, lap *drain.Lap, targets *rehearsal) bool {
	err := lap.Await(ctx, h.cfg.DrainPatience)
	if err == nil {
		err = targets.await(ctx)
	}
	if err != nil {
		h.logWait(ctx, err)
	}
	return err == nil
}

func (h *Handover) logWait(ctx context.Context, reason error) {
	if ctx.Err() != nil || errors.Is(reason, transition.ErrConflict) {
		return
	}
	if h.cfg.Member.Status() == transition.Preparing {
		h.cfg.Monitor.SetDeployWait("the next version can't take over yet: " + reason.Error())
	}
	h.cfg.Monitor.Seldom("prepare", func(int) {
		h.log.Warn().Err(reason).Msg("the deploy is waiting for the previous version")
		h.cfg.Monitor.Report(reason)
	})
}
