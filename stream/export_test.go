package stream

import (
	"context"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
)

// SetWatchInterval sets the time between two checks of the topics. Call it before Run.
func (a *App) SetWatchInterval(d time.Duration) { a.watchInterval = d }

// SetFormerTimeout sets the time that a former member has to answer. Call it before Run.
func (a *App) SetFormerTimeout(d time.Duration) { a.formerTimeout = d }

// Tune returns the values of a configuration that only tests change.
func Tune(cfg *Config) *tuning {
	if cfg.tuning.Now == nil {
		cfg.tuning = defaultTuning
	}
	return &cfg.tuning
}

// Failpoint registers a function to run at each step of every commit. Call it before Run.
func (a *App) Failpoint(at func(step string)) { a.failpoint = at }

// Kill ends the App as kill -9 would, see package testhook.
func (a *App) Kill(cut func()) { a.kill(cut) }

// RefusePeers closes the liveness port, so that other processes consider this one dead.
func (a *App) RefusePeers() {
	if p := a.process.Load(); p != nil && p.member.Liveness != nil {
		p.member.Liveness.Close()
	}
}

// Reopen tells the App that a topic was deleted and created again.
func (a *App) Reopen(topic *client.Topic) {
	for _, r := range a.process.Load().runners {
		r.TopicsChecked(nil, []*client.Topic{topic})
	}
}

// Purge deletes records that are no longer needed from internal topics.
func (a *App) Purge(ctx context.Context) { a.process.Load().purger.Purge(ctx) }
