package program_test

import (
	"context"
	"errors"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/program"
	"github.com/leatlog/leat/topology"
)

// A part can notice the end of the app before Run has returned the reason. The user must get the reason.
func TestErrorOfTheAppComesFirst(t *testing.T) {
	slow.Extra(t)
	t.Parallel()
	broken := errors.New("broken")
	top := topology.New()
	fromStdin(top).MapValuesRecord(func(*topology.Record[string, string]) (int64, error) { return 0, broken }).To(counts)
	failed, ended := make(chan struct{}), make(chan struct{})
	_, err := run(t, "a", top, nil, program.Configure(func(c *stream.Config) {
		c.RestartTask = stream.RestartFor(0)
		c.OnState = func(_, to stream.State) {
			if to == stream.Failed {
				close(failed)
				<-ended
			}
		}
	}), program.Go(func(ctx context.Context, r *program.Running) error {
		context.AfterFunc(ctx, func() { close(ended) })
		<-failed
		return r.App.Writer(lines).Write(ctx, "", "b")
	}))
	if !errors.Is(err, broken) {
		t.Errorf("got %v", err)
	}
}
