// Package unreadable reports damaged batches that block an app, and lets its readers continue after `leat app skip`.
package unreadable

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/wake"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/process/wiring"
)

const (
	// skipsInterval is how often to check for a new `leat app skip` while a reader is blocked.
	skipsInterval = time.Second
	// skipsTimeout limits a look-up, so that a cluster that does not answer cannot hide the problem.
	skipsTimeout = 10 * time.Second
	// stallsTimeout limits how long writing a [plantopic.Stall] may delay a shutdown.
	stallsTimeout = 3 * time.Second
)

// Damages tracks the unreadable batches that are blocking a process's readers. It reports them, and checks whether an
// administrator has allowed skipping them. It contacts the cluster only while a reader is blocked. It is safe for
// concurrent use.
type Damages struct {
	cfg   wiring.Base
	found chan struct{}

	mu      sync.Mutex
	waiting map[any]*client.UnreadableError // by reader
	skips   plantopic.Skips

	started atomic.Bool
	// Only the goroutine uses these: the last stalls that it has written, and when.
	stalls []plantopic.Stall
	noted  time.Time
}

// Watch returns a [Damages] and starts its background goroutine. Call stop to end it.
func Watch(cfg wiring.Base) (_ *Damages, stop func()) {
	d := &Damages{cfg: cfg, found: make(chan struct{}, 1), waiting: make(map[any]*client.UnreadableError)}
	stop = background.Go(context.Background(), func(ctx context.Context) {
		defer d.noteStalls(nil)
		for wake.Await(ctx, d.found) {
			for d.check(ctx) && pause.For(ctx, skipsInterval) {
			}
		}
	})
	return d, stop
}

// Started signals that the process has loaded its global tables. Tools can now query it directly, so it stops writing
// its problems to the plan topic.
func (d *Damages) Started() { d.started.Store(true) }

// Unreadable implements intake.Judge.
func (d *Damages) Unreadable(reader any, damage *client.UnreadableError) (skip bool, err error) {
	d.mu.Lock()
	skip = d.skips.Allow(damage)
	if !skip {
		d.waiting[reader] = damage
	}
	d.mu.Unlock()
	if skip {
		d.Passed(reader)
		d.cfg.Monitor.Unreadable(damage.Topic, damage.First, damage.Last, damage)
		return true, nil
	}
	wake.Up(d.found)
	return false, nil
}

// Passed implements intake.Judge.
func (d *Damages) Passed(reader any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.waiting, reader)
}

// check reloads the allowed skips, and reports the unreadable batches that they don't cover. It returns true if any
// reader is still blocked.
func (d *Damages) check(parent context.Context) bool {
	ctx, cancel := context.WithTimeout(parent, skipsTimeout)
	defer cancel()
	skips, err := d.readSkips(ctx)
	if parent.Err() != nil {
		return false
	}
	if err != nil {
		d.cfg.Monitor.Seldom("skips", func(int) {
			d.cfg.Monitor.Log.Warn().Err(err).Msg("looking up the offsets of `leat app skip` failed; trying again")
		})
	}
	d.mu.Lock()
	if err == nil {
		d.skips = skips
	}
	waits := len(d.waiting) > 0
	damages := slices.DeleteFunc(slices.Collect(maps.Values(d.waiting)), d.skips.Allow)
	d.mu.Unlock()
	explained := make(map[client.Partition]error)
	for _, damage := range damages {
		explained[client.Partition{Topic: damage.Topic, Partition: damage.Partition}] = plantopic.ExplainDamage(d.cfg.App, damage)
	}
	d.cfg.Monitor.SetUnreadable(explained)
	d.noteStalls(explained)
	return waits
}

// noteStalls keeps the stalls in the plan topic up to date, see [plantopic.Stall].
func (d *Damages) noteStalls(explained map[client.Partition]error) {
	var stalls []plantopic.Stall
	if !d.started.Load() {
		for _, p := range slices.SortedFunc(maps.Keys(explained), client.Partition.Compare) {
			stalls = append(stalls, plantopic.Stall{Topic: p.Topic, Detail: explained[p].Error()})
		}
	}
	now := d.cfg.Now()
	if slices.Equal(stalls, d.stalls) && (len(stalls) == 0 || now.Sub(d.noted) < plantopic.StallInterval) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), stallsTimeout) // not the caller's context, because this also runs at shutdown
	defer cancel()
	if err := plantopic.WriteStalls(ctx, d.cfg.Client, d.cfg.App, stalls, now); err != nil {
		d.cfg.Monitor.Seldom("stalls", func(int) {
			d.cfg.Monitor.Log.Warn().Err(err).Msg("noting a problem in the plan topic failed; `leat app describe` may be out of date")
		})
		return
	}
	d.stalls = stalls
	d.noted = now
}

// readSkips returns the app's allowed skips. It creates the plan topic if necessary, because `leat app skip` writes
// to it.
func (d *Damages) readSkips(ctx context.Context) (plantopic.Skips, error) {
	if err := d.cfg.Deployer.CreatePlanTopic(ctx); err != nil {
		return nil, err
	}
	return plantopic.ReadSkips(ctx, d.cfg.Client, d.cfg.App)
}
