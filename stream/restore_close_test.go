package stream_test

import (
	"context"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/state/memory"
	"github.com/leatlog/leat/stream"
)

// endless is a backend whose restores take for ever to write their rows.
type endless struct {
	state.Backend
	finishing chan struct{} // gets a value when a restore has read its changelog
}

func (b endless) Open(ctx context.Context, task string, spec state.Spec) (state.Engine, error) {
	e, err := b.Backend.Open(ctx, task, spec)
	return endlessEngine{e, b.finishing}, err
}

type endlessEngine struct {
	state.Engine
	finishing chan struct{}
}

func (e endlessEngine) FinishLoad(ctx context.Context) error {
	e.finishing <- struct{}{}
	<-ctx.Done()
	return ctx.Err()
}

func TestClosingATaskDoesNotWaitForTheEndOfItsRestore(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	d := newDamaged(t)
	app := d.start(d.plan, nil)
	d.count()
	app.stopped()

	backend := endless{memory.New(), make(chan struct{}, 10)}
	app = d.start(d.plan, func(cfg *stream.Config) { cfg.Stores = backend })
	<-backend.finishing
	app.stopped()
	if err := backend.Close(); err != nil {
		t.Error(err)
	}

	app = d.start(d.plan, nil)
	d.count()
	app.stopped()
}
