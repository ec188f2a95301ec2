package placement

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/kafka/client"
)

// scout checks a busy table's rows as they arrive, in all partitions.
//
// The tasks can't do that in time. A task fetches further rows only after the lookups before them have run, and those lookups
// wait for the other tasks' rows. So the process that takes the app's snapshots reads the rows too, and its reports tell
// the other processes how far it has come.
type scout struct {
	coverage *coverage
	// neededAt is when a lookup last waited for unchecked rows.
	neededAt time.Time
	hasEnded atomic.Bool
	stop     func()
}

// tendScout starts the group's scout if lookups wait for unchecked rows, and dismisses one that is no longer needed.
func (g *group) tendScout(ctx context.Context, c *coverage) {
	var isNeeded bool
	g.change(func() { isNeeded = c.needsScout() })
	isNeeded = isNeeded && g.cfg.TakesSnapshots()
	if s := g.scout; s != nil {
		if isNeeded {
			s.neededAt = time.Now()
		}
		if s.coverage != c || s.hasEnded.Load() || time.Since(s.neededAt) > patience {
			g.dismissScout()
		}
	}
	if isNeeded && g.scout == nil {
		g.startScout(ctx, c)
	}
}

func (g *group) startScout(ctx context.Context, c *coverage) {
	from := offsets{}
	ends := offsets{}
	joined := g.cfg.Joined()
	g.change(func() {
		for _, p := range partitionsOf(g.currentView().rule.Group().Inputs...) {
			if g.isTable(p.Topic) {
				from[p] = max(c.checked[p], joined.At(p.Topic, p.Partition))
				ends[p] = unlimited
			}
		}
	})
	s := &scout{coverage: c, neededAt: time.Now()}
	s.stop = background.Go(ctx, func(ctx context.Context) {
		defer s.hasEnded.Store(true)
		fetcher := client.FetcherConfig{TotalBytes: scanBytes, ReadCommitted: true}
		_ = g.readShare(ctx, c, fetcher, from, ends) // if a lookup stays uncleared, a scan takes over and reports its own error
	})
	g.scout = s
}

func (g *group) dismissScout() {
	if g.scout != nil {
		g.scout.stop()
		g.scout = nil
	}
}
