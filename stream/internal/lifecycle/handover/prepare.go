package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/health/monitor"
	"github.com/leatlog/leat/stream/internal/lifecycle/startup"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/report"
)

const (
	// prepareInterval is how often a candidate checks whether it is prepared.
	prepareInterval = 100 * time.Millisecond
	// recheckInterval is how often a prepared candidate repeats its checks.
	recheckInterval = 5 * time.Second
	// preparedFor is how long a candidate stays prepared after it has last passed all checks. It bridges short lags, such as
	// when another candidate joins the rebuild.
	preparedFor = 3 * recheckInterval
)

// errStateLags is the ordinary reason to wait. The rebuild and the standbys report their own progress.
var errStateLags = errors.New("its rebuild or its copy of the state has fallen behind")

// previewer repeats a change's checks while the previous version is serving. See [startup.Checker.Preview].
type previewer interface {
	Preview(context.Context) (isInDoubt bool, err error)
	Recheck(context.Context) error
}

// prepare waits for a delay, and then keeps checking the deploy until ctx ends. It returns an error if the deploy is refused.
//
// A rollout removes old processes for as long as the new ones are ready. So the sooner a candidate notices that it can't take
// over, the more old processes are left to continue. Being prepared is therefore a lease, which only a pass of all checks renews.
func (h *Handover) prepare(ctx context.Context, delay time.Duration) error {
	checker := h.cfg.Deployer.Checker()
	var change previewer = checker
	if h.cfg.Deployer.IsRescaling() {
		change = h.cfg.Rescale
	}
	probe := &startup.Probe{Checker: checker, Patience: h.cfg.DrainPatience + h.cfg.CommitInterval, Limit: h.cfg.DrainTimeout}
	compared := time.Now()
	var renewed time.Time
	var obstacle error
	for ; pause.For(ctx, delay); delay = prepareInterval {
		view, _ := h.cfg.Member.View()
		isPrepared := h.cfg.Member.Status() == transition.Prepared
		switch {
		case h.cfg.IsRebuildFailing(): // a handover would hold the app, and wait in vain for the rebuild
			h.withdraw("the next version can't take over, because its rebuild is failing")
			continue
		case view.Census.Serving == 0, view.Census.IsChanging(): // the successor makes the final checks
			renewed = time.Now()
			continue
		case isPrepared && time.Since(renewed) < recheckInterval:
			continue
		case isPrepared && time.Since(renewed) > preparedFor && obstacle != nil:
			h.withdraw("the next version can no longer take over: " + obstacle.Error())
		}

		obstacle = h.findObstacle(ctx, probe)
		isInDoubt := false
		if obstacle == nil {
			isInDoubt, obstacle = change.Preview(ctx)
			compared = time.Now()
		} else if time.Since(compared) > recheckInterval {
			obstacle = cmp.Or(change.Recheck(ctx), obstacle)
			compared = time.Now()
		}
		if _, isRefused := errors.AsType[*report.PlanError](obstacle); isRefused {
			return obstacle
		}
		if obstacle == nil {
			renewed = time.Now()
			h.cfg.Monitor.SetDeployWait(monitor.WaitingMessage)
			h.advance(isInDoubt)
		} else if !isPrepared {
			h.logWait(ctx, obstacle)
		}
	}
	return nil
}

// advance changes the status of a candidate that has passed its checks. One rehearsal is enough for all candidates.
func (h *Handover) advance(isInDoubt bool) {
	m := h.cfg.Member
	switch view, _ := m.View(); {
	case view.Census.Prepared > 0:
		m.ChangeStatus(transition.Rehearsing, transition.Prepared)
		m.ChangeStatus(transition.Preparing, transition.Prepared)
	case isInDoubt:
		m.ChangeStatus(transition.Preparing, transition.Rehearsing)
	default:
		m.ChangeStatus(transition.Preparing, transition.Prepared)
	}
}

// withdraw makes the candidate unready, and stops it from counting towards its version's majority.
func (h *Handover) withdraw(reason string) {
	if h.cfg.Member.Status() == transition.Prepared {
		h.log.Warn().Msg(reason)
	}
	h.cfg.Member.ChangeStatus(transition.Rehearsing, transition.Preparing)
	h.cfg.Member.ChangeStatus(transition.Prepared, transition.Preparing)
	h.cfg.Monitor.SetWaitsForOthers(false)
	h.cfg.Monitor.SetDeployWait(reason)
}

// findObstacle returns an error unless both versions are fit for a short handover.
func (h *Handover) findObstacle(ctx context.Context, probe *startup.Probe) error {
	isRebuilt := h.cfg.Rebuild == nil || h.cfg.Rebuild.IsClose()
	if h.cfg.Deployer.IsRescaling() && !h.awaitCopy(ctx) {
		return errStateLags
	}
	if !isRebuilt || !h.cfg.AreWarm() {
		return errStateLags
	}
	limited, cancel := context.WithTimeout(ctx, preparedFor) // a standby may fail just now
	defer cancel()
	h.cfg.CheckpointStandbys(limited)
	return probe.Await(ctx)
}

// awaitCopy reports whether a rescale's copy of the state is keeping up with the app. If not, it shows the copy's progress.
func (h *Handover) awaitCopy(ctx context.Context) bool {
	isClose := h.cfg.Rescale.AwaitClose(ctx)
	if isClose && h.cfg.AreWarm() {
		return true
	}
	progress := "a rescale has copied the state, and this process is restoring its share"
	if !isClose {
		progress = fmt.Sprintf("a rescale is copying the state, and has %d offsets left", h.cfg.Rescale.Remaining())
	}
	if h.cfg.Member.Status() != transition.Prepared && ctx.Err() == nil {
		h.cfg.Monitor.SetDeployWait(progress)
		h.cfg.Monitor.Seldom("rescale", func(int) { h.log.Info().Msg(progress) })
	}
	return false
}

func (h *Handover) logWait(ctx context.Context, reason error) {
	if ctx.Err() != nil || errors.Is(reason, transition.ErrConflict) || errors.Is(reason, errStateLags) {
		return
	}
	h.cfg.Monitor.SetDeployWait("the next version can't take over yet: " + reason.Error())
	h.cfg.Monitor.Seldom("prepare", func(int) {
		h.log.Warn().Err(reason).Msg("the deploy is waiting for the previous version")
		h.cfg.Monitor.Report(reason)
	})
}
