package terminal

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// UntilStopped returns a context that Ctrl-C or SIGTERM cancels. Call release once the shutdown is complete.
//
// During the shutdown, another Ctrl-C ends the process at once. Another SIGTERM doesn't, because supervisors such as
// timeout(1) send that signal twice: to the process, and then to its group.
func UntilStopped(parent context.Context) (ctx context.Context, release context.CancelFunc) {
	terminated, release := signal.NotifyContext(parent, syscall.SIGTERM)
	ctx, releaseInterrupt := signal.NotifyContext(terminated, os.Interrupt)
	context.AfterFunc(ctx, releaseInterrupt)
	return ctx, release
}
