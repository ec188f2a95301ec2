package placement

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/topics/keys"
)

// patience is how long the check waits for the cluster before it lets the tasks continue with what it knows. An outage of
// one partition must not stop the tasks that don't read it.
const patience = 5 * time.Second

// notebook shares the app's notes among a process's groups. It is safe for concurrent use.
type notebook struct {
	cfg *Config
	// turn is a lock for stored that can be given up when a context ends.
	turn   *semaphore.Weighted
	stored *plantopic.KeyNotes
}

func newNotebook(cfg *Config) *notebook {
	return &notebook{cfg: cfg, turn: semaphore.NewWeighted(1), stored: plantopic.NewKeyNotes(cfg.Client, plan.ServingApp(cfg.App))}
}

// exchange appends notes, if there are any, and then passes all notes and skips to use. It does so even if it returns an
// error from the cluster. The notes are then known only to this process. Calls of use never overlap. A timeout of 0 means none.
func (n *notebook) exchange(ctx context.Context, timeout time.Duration, notes []keys.Note, use func([]keys.Note, plantopic.Skips)) (err error) {
	if err := n.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer n.turn.Release(1)
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	if len(notes) > 0 {
		err = n.stored.Append(ctx, notes, n.cfg.Now())
	} else {
		err = n.stored.CatchUp(ctx)
	}
	use(n.stored.Notes(), n.stored.Skips())
	return err
}
