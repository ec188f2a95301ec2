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

// Failpoint calls at at each step of each commit. Before Run.
func (a *App) Failpoint(at func(step string)) { a.failpoint = at }

// Kill ends the App as kill -9 would, see package testhook.
func (a *App) Kill(cut func()) { a.kill(cut) }

// RefusePeers closes the liveness port, so that other processes take this one for dead.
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

// Purge deletes the records of internal topics that are of no more use.
func (a *App) Purge(ctx context.Context) { a.process.Load().topics.Purge(ctx) }
