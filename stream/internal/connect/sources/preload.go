package sources

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/leatlog/leat/internal/background"
	"github.com/leatlog/leat/internal/pause"
)

// loadPollInterval is how often a process checks whether a new source has loaded its table.
const loadPollInterval = 200 * time.Millisecond

// Preload runs the sources that a deploy adds, while a rebuild needs their tables and the previous version still serves. It
// is safe for concurrent use.
type Preload struct {
	feeds    []*feed
	isLoaded atomic.Bool
}

// Preload returns the Preload for the sources that write any of a rebuild's new inputs.
func (s *Sources) Preload(rebuildID string, topics []string) *Preload {
	p := &Preload{feeds: slices.DeleteFunc(slices.Clone(s.feeds), func(f *feed) bool { return !slices.Contains(topics, f.Topic) })}
	for _, f := range p.feeds {
		f.rebuildID = rebuildID
	}
	p.isLoaded.Store(len(p.feeds) == 0)
	return p
}

// Run runs the sources whenever isOwner reports true, until ctx ends. It must have returned before [Sources.Run] is called.
func (p *Preload) Run(ctx context.Context, isOwner func() bool) {
	defer background.Go(ctx, p.watch)()
	for len(p.feeds) > 0 && pause.For(ctx, pollInterval) {
		if isOwner() {
			runWhile(ctx, p.feeds, isOwner)
		}
	}
}

// watch sets isLoaded once all tables are complete. It reads the bookmarks, because the sources may run in another process.
func (p *Preload) watch(ctx context.Context) {
	for _, f := range p.feeds {
		for !f.hasAllRows(ctx) {
			if !pause.For(ctx, loadPollInterval) {
				return
			}
		}
	}
	p.isLoaded.Store(true)
}

func (f *feed) hasAllRows(ctx context.Context) bool {
	b, _, err := readBookmark(ctx, f.cfg.Client, f.cfg.App, f.Name)
	if err != nil && ctx.Err() == nil {
		f.cfg.Monitor.Seldom("load of source "+f.Name, func(int) {
			f.log.Warn().Err(err).Msg("cannot tell whether a new source has loaded its table; trying again")
		})
	}
	return b.CaughtUpFor == f.rebuildID && b.ClearedAt.IsZero()
}

// IsLoading reports whether a table may still lack rows.
func (p *Preload) IsLoading() bool { return !p.isLoaded.Load() }

// Fed is [Sources.Fed] for the rebuild. Its lookups wait until the tables are loaded, and from then on treat their topics like
// any other input.
func (p *Preload) Fed() map[string]int64 {
	fed := map[string]int64{}
	if p.IsLoading() {
		for _, f := range p.feeds {
			fed[f.Topic] = 0
		}
	}
	return fed
}
