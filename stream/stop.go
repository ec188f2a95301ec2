package stream

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/stream/internal/lifecycle/drain"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// An app's last process drains on a clean shutdown, because the next version may remove an operator that still has
// records in flight. If that version is already waiting, its handover includes the drain instead.
//
// Correctness doesn't depend on this drain. Unfinished records stay where they are, and a successor that can't
// process them refuses to start. So one rule covers failing operators, hung calls and an unreachable cluster: give up
// as soon as the drain stops making progress.

// stopDrainInterval is how long the tasks run between checks for records in flight.
const stopDrainInterval = 50 * time.Millisecond

// drainAtStop takes part in a handover, or finishes the records in flight if this is the app's last process. It returns
// an error only if the app fails meanwhile.
func (a *App) drainAtStop(p *process) error {
	if !p.Startup.IsSettled() || a.cfg.Drain || p.guard.IsHalted() {
		return nil
	}
	ctx, giveUp := context.WithTimeout(context.Background(), a.cfg.tuning().StopTimeout)
	defer giveUp()
	d := &stopDrain{app: a, process: p}
	ended := make(chan error)
	go func() { ended <- d.run(ctx) }()
	select {
	case err := <-a.monitor.Fatal():
		giveUp()
		<-ended
		return err
	case err := <-ended:
		if err != nil {
			a.monitor.Log.Warn().Err(err).Str("waiting", fmt.Sprint(d.inFlight.Places)).
				Msg("the app stops without draining; any records in flight will be finished on the next start, or by running it with --drain")
		}
		return nil
	}
}

// stopDrain is the state of [App.drainAtStop].
type stopDrain struct {
	app     *App
	process *process
	// stalled aborts the drain when it fires. Any progress resets the timer.
	stalled *time.Timer
	// inFlight and restored are the latest measurements of progress.
	inFlight drain.InFlight
	restored int64
	// begun is set once the tasks have switched to draining.
	begun bool
}

// run drains until this process has nothing left to finish. It may leave the workers paused.
func (d *stopDrain) run(ctx context.Context) error {
	p := d.process
	if !p.handover.BeforeStop(ctx) || len(p.Topics.Manifest().DrainablePlaces()) == 0 {
		return nil
	}
	ctx, giveUp := context.WithTimeout(ctx, d.app.cfg.tuning().StopTimeout/2)
	defer giveUp()
	d.stalled = time.AfterFunc(d.app.drainPatience(), giveUp)
	defer d.stalled.Stop()
	isLast, err := p.member.AwaitLast(ctx, d.app.cfg.tuning().Now())
	if err != nil || !isLast {
		return err
	}
	sinks := p.Topics.Manifest().SinkTopics()
	needsTasks := func(place manifest.WaitingPlace) bool { return !slices.Contains(sinks, place.Topic) }
	for !d.app.isPaused() {
		if err := d.measure(ctx); err != nil || len(d.inFlight.Places) == 0 {
			return err
		}
		// Drain only once this process owns all tasks. If another process has just left, its tasks will arrive with the next
		// assignment.
		if len(p.member.Tasks()) == len(p.Topics.Layout().Tasks) {
			if !slices.ContainsFunc(d.inFlight.Places, needsTasks) {
				return nil // only sink records remain, and the normal shutdown delivers those
			}
			if err := d.resume(ctx); err != nil {
				return err
			}
		}
		if !pause.For(ctx, stopDrainInterval) {
			return ctx.Err()
		}
	}
	return nil
}

// measure looks for records in flight. It first pauses the workers and commits, so that the result stays true.
// A worker may be stuck in a user function or a request, so the drain never waits for one beyond ctx.
func (d *stopDrain) measure(ctx context.Context) error {
	if err := background.Await(ctx, d.process.restWorkers); err != nil {
		return err
	}
	inFlight, err := d.process.drain.InFlight(ctx, d.process.Topics.Manifest().DrainablePlaces())
	if err != nil {
		return err
	}
	restored := d.app.monitor.RestoredOffsets()
	hasProgressed := inFlight.Progress != d.inFlight.Progress || restored != d.restored
	if hasProgressed {
		d.stalled.Reset(d.app.drainPatience())
	}
	d.inFlight = inFlight
	d.restored = restored
	return nil
}

// resume lets the paused workers continue. The first call switches them to draining.
func (d *stopDrain) resume(ctx context.Context) error {
	p := d.process
	if !d.begun {
		d.begun = true
		d.app.monitor.Log.Info().Str("waiting", fmt.Sprint(d.inFlight.Places)).Msg("draining the app before it stops")
		p.member.Stopping() // a process that joins now wouldn't drain, so it must not take any of the tasks
		if err := background.Await(ctx, p.beginDrain); err != nil {
			return err
		}
	}
	d.app.applyPause()
	return nil
}
