package program

import (
	"context"
	"errors"
	"time"

	"github.com/leatlog/leat/internal/app/plantopic"
	"github.com/leatlog/leat/internal/app/progress"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/pause"
)

// finish waits until the app has processed the present input, and the provisional results of its open windows.
func (r *Running) finish(ctx context.Context) error {
	if err := r.AwaitReady(ctx); err != nil {
		return err
	}
	if err := r.awaitProcessed(ctx); err != nil {
		return err
	}
	if err := r.App.EmitOpenWindows(); err != nil {
		return err
	}
	return r.awaitProcessed(ctx)
}

// awaitProcessed waits until the app has processed the records that its input topics have now, and has written the results.
func (r *Running) awaitProcessed(ctx context.Context) error {
	end := progress.NewEndOfInput(r.plan, r.Config.AppID)
	inspect := func(s *progress.Snapshot) (*progress.Snapshot, error) {
		s, err := plantopic.Inspect(ctx, r.client, s, end.Topics...)
		if damage, ok := errors.AsType[*client.UnreadableError](err); ok {
			err = r.judge(ctx, damage)
		}
		return s, err
	}
	for {
		s, err := plantopic.ReadSnapshot(ctx, r.client, r.Config.AppID, plantopic.Query{Ends: end.Topics}, time.Now)
		if err != nil {
			return err
		}
		if done, err := end.Observe(s, inspect); done || err != nil {
			return err
		}
		if !pause.For(ctx, 50*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// judge returns an error for a batch that cannot be read, unless the app may skip it. Otherwise the app would never reach the end.
func (r *Running) judge(ctx context.Context, damage *client.UnreadableError) error {
	skips, err := plantopic.ReadSkips(ctx, r.client, r.Config.AppID)
	if skips.Allow(damage) {
		return nil
	}
	return errors.Join(plantopic.ExplainDamage(r.Config.AppID, damage), err)
}
