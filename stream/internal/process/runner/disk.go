package runner

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/health/monitor"
)

// spaceInterval is how often a waiting task checks for free disk space.
const spaceInterval = 100 * time.Millisecond

// Disk implements [worker.Disk]. It tells the monitor when tasks are waiting for free space. It is safe for
// concurrent use.
type Disk struct {
	// Backend holds the stores. A backend that can't report its free space is assumed to have room.
	Backend state.Backend
	Monitor *monitor.Monitor
	// Timeout is the time after which AwaitRoom fails.
	Timeout time.Duration

	mu      sync.Mutex // taken before the locks of the monitor, so that the reports are in order
	waiting int
}

// Room implements worker.Disk.
func (d *Disk) Room() error {
	if b, ok := d.Backend.(interface{ Room() error }); ok {
		return b.Room()
	}
	return nil
}

// AwaitRoom implements worker.Disk.
func (d *Disk) AwaitRoom(ctx context.Context) error {
	full := d.Room()
	if full == nil {
		return nil
	}
	d.countWaiting(1, full)
	defer d.countWaiting(-1, nil)
	for begin := time.Now(); pause.For(ctx, spaceInterval); {
		if d.Room() == nil {
			return nil
		}
		if time.Since(begin) >= d.Timeout {
			return fmt.Errorf("the disk was full for %v: %w", d.Timeout, full)
		}
	}
	return ctx.Err()
}

// countWaiting adjusts the number of tasks waiting for space. It reports when the first task starts waiting and when
// the last one stops.
func (d *Disk) countWaiting(change int, full error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := d.Monitor
	d.waiting += change
	switch {
	case d.waiting == 1 && change > 0:
		m.Metrics.OutOfSpace.Set(1)
		m.Log.Warn().Err(full).Stringer("at_most", d.Timeout.Round(time.Millisecond)).Msg("the disk is full; tasks with state wait for free space")
		m.SetOutOfSpace(true)
		m.Report(full)
	case d.waiting == 0:
		m.Metrics.OutOfSpace.Set(0)
		m.SetOutOfSpace(false)
		if d.Room() == nil {
			m.Log.Info().Msg("the disk has free space again")
		}
	}
}
