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
	// turn is a lock for stored that can be given up when a context ends. It also covers the calls of use, so that an older
	// view never replaces a newer one.
	turn   *semaphore.Weighted
	stored *plantopic.KeyNotes
}

func newNotebook(cfg *Config) *notebook {
	return &notebook{cfg: cfg, turn: semaphore.NewWeighted(1), stored: plantopic.NewKeyNotes(cfg.Client, plan.ServingApp(cfg.App))}
}

// exchange appends notes, if there are any, and then passes all notes and skips to use. If the cluster fails or takes longer than
// [patience], it calls use anyway. The notes are then known only to this process, until a later call has written them.
func (n *notebook) exchange(ctx context.Context, notes []keys.Note, use func([]keys.Note, plantopic.Skips)) error {
	if err := n.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer n.turn.Release(1)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := n.stored.Append(ctx, notes, n.cfg.Now())
	use(n.stored.Notes(), n.stored.Skips())
	return err
}

// insist is like exchange, but waits for the cluster, and calls use only if the notes have been written.
func (n *notebook) insist(ctx context.Context, notes []keys.Note, use func([]keys.Note, plantopic.Skips)) error {
	if err := n.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer n.turn.Release(1)
	if err := n.stored.Append(ctx, notes, n.cfg.Now()); err != nil {
		return err
	}
	use(n.stored.Notes(), n.stored.Skips())
	return nil
}
