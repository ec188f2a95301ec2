package stream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/plantopic"
	"github.com/leatlog/leat/internal/engine/progress"
	"github.com/leatlog/leat/internal/engine/task"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/pause"
	"github.com/leatlog/leat/stream/internal/runner"
)

// EndInput is for input that has ended, such as a file. It returns when the app has processed the records that its input topics have
// now, and has written the results. Call it while the app runs.
//
// It first waits until the topology's finite sources have ended, and its other sources have caught up. It returns the error of a
// source that keeps failing. If another process runs the sources, EndInput waits until that process has left.
//
// From then on, a partition without unread records is idle at once. So watermarks move to the greatest partition time, and no
// further. What is due by then is final.
//
// The tasks of this process then emit the results that still wait for their windows to close or in a Suppress, as they are now.
// These results are provisional, and have the header "leat.provisional". The windows stay open, and when later records close them,
// their final results follow with the same keys. Provisional results pass longer windows and other operators with state without
// changing that state. Where they cannot pass, such as at a repartition that another process reads, the app reports that to
// Config.OnError and in the log. See docs/guides/files.md.
func (a *App) EndInput(ctx context.Context) error {
	err := ErrNotRunning
	if p := a.process.Load(); p != nil {
		err = a.endInput(ctx, p)
	}
	if err != nil {
		return fmt.Errorf("stream: end the input: %w", err)
	}
	return nil
}

func (a *App) endInput(ctx context.Context, p *process) error {
	if err := a.awaitSources(ctx, p); err != nil {
		return err
	}
	defer p.topics.EndInput()()
	defer start(func(ctx context.Context) { a.reportOpenTransactions(ctx, p) })()
	atRest := func() bool {
		return a.State() == Running && !slices.ContainsFunc(p.runners, func(r *runner.Runner) bool { return !r.AtRest() })
	}
	if err := a.awaitProcessed(ctx, p, atRest); err != nil {
		return err
	}
	var results task.Provisional
	for _, sub := range a.plan.FlowOrder() {
		for _, r := range p.runners {
			if err := r.EmitOpen(sub, &results); err != nil {
				return fmt.Errorf("emit open windows: %w", err)
			}
		}
	}
	results.Finish(a.monitor.Warn)
	a.logFindings(ctx, p)
	return a.awaitProcessed(ctx, p, func() bool { return true })
}

// awaitSources waits until the sources have written their present input to their topics.
func (a *App) awaitSources(ctx context.Context, p *process) error {
	began := a.cfg.tuning.Now()
	for {
		if finished, err := p.sources.Finished(began); finished || err != nil {
			return err
		}
		if !pause.For(ctx, 25*time.Millisecond) || a.process.Load() != p {
			return cmp.Or(ctx.Err(), ErrNotRunning)
		}
	}
}

// awaitProcessed waits until the app has processed the records that its input topics have now, and has written the results.
func (a *App) awaitProcessed(ctx context.Context, p *process, atRest func() bool) error {
	end := progress.NewEndOfInput(a.plan, a.cfg.AppID)
	inspect := func(s *progress.Snapshot) (*progress.Snapshot, error) {
		s, err := plantopic.Inspect(ctx, p.client, s, end.Topics...)
		if damage, ok := errors.AsType[*client.UnreadableError](err); ok {
			// Unless the app may skip the batch, it would never reach the end.
			skips, err := plantopic.ReadSkips(ctx, p.client, a.cfg.AppID)
			if skips.Allow(damage) {
				return s, nil
			}
			return s, errors.Join(plantopic.ExplainDamage(a.cfg.AppID, damage), err)
		}
		return s, err
	}
	for done := false; !done; {
		if !pause.For(ctx, 25*time.Millisecond) {
			return ctx.Err()
		}
		rested := atRest()
		s, err := p.poller.Ends(ctx, end.Topics)
		if err == nil {
			done, err = end.Observe(s, rested, inspect)
		}
		if a.process.Load() != p || a.State() == Stopping {
			return cmp.Or(ctx.Err(), ErrNotRunning)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// reportOpenTransactions names the partitions in which the same open transaction keeps hiding the end, until ctx ends.
func (a *App) reportOpenTransactions(ctx context.Context, p *process) {
	topics := progress.NewEndOfInput(a.plan, a.cfg.AppID).Inputs
	before := map[client.Partition]int64{}
	for pause.For(ctx, time.Second) {
		s, err := p.poller.Try(ctx, plantopic.Query{Ends: topics, Lag: topics})
		if err != nil {
			continue // the app reports outages
		}
		open := map[client.Partition]int64{}
		for _, topic := range topics {
			for i, offsets := range s.Topics[topic] {
				at := client.Partition{Topic: topic, Partition: int32(i)}
				if offsets.Stable == progress.Unknown || offsets.Stable >= offsets.End {
					continue
				}
				open[at] = offsets.Stable
				if stable, seen := before[at]; seen && stable == offsets.Stable {
					a.monitor.Seldom("open transaction "+topic, func(int) {
						a.monitor.Log.Warn().Stringer("partition", at).Int64("offset", stable).
							Msg("an open transaction of a producer hides the end of the input; the app waits until it ends or times out: find it with leat txn list")
					})
				}
			}
		}
		before = open
	}
}
