package upstream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/progress"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// requestTimeout is the shortest timeout for a snapshot, or for a step of a search. It grows on a slow cluster.
const requestTimeout = 5 * time.Second

// Config configures a [Watcher].
type Config struct {
	Client *client.Client
	// App and Plan describe the reader. Inputs lists the topics whose writers it waits for.
	App    string
	Plan   *plan.Physical
	Inputs []string

	Limits   progress.Limits
	Patience time.Duration
	Now      func() time.Time
}

// Watcher keeps a [progress.Upstream] up to date. It is not safe for concurrent use. Call [Watcher.Forget] when you are done with it.
type Watcher struct {
	cfg      Config
	searcher searcher
	upstream *progress.Upstream
	apps     []*watched
	missing  []progress.MissingGrant
	doubt    doubt
}

// NewWatcher returns a Watcher that knows no apps yet.
func NewWatcher(cfg Config) *Watcher {
	return &Watcher{
		cfg:      cfg,
		searcher: searcher{directory: NewDirectory(cfg.Client, &manifest.New(cfg.Plan, cfg.App, nil).Description, cfg.Inputs), now: cfg.Now},
		upstream: progress.NewUpstream(cfg.Inputs, cfg.Patience),
	}
}

// Read looks at each upstream app. Call it before each of the reader's own snapshots. isBusy is false if none of the reader's tasks
// has work, in which case an idle upstream app costs one request to each leader of its topics. Read also starts the searches for
// upstream apps, which run in the background until ctx ends.
//
// An error needs no handling. The reader waits for an app that it can't look at, as it would for one that makes no progress.
func (w *Watcher) Read(ctx context.Context, isBusy bool) (err error) {
	if len(w.cfg.Inputs) == 0 {
		return nil
	}
	ctx = client.WithScope(ctx, nil)
	w.doubt.begin(w.cfg.Now())
	if result, hasEnded := w.searcher.poll(ctx, isBusy, w.upstream.Stalls()); hasEnded {
		w.take(result)
		err = errors.Join(result.err, result.stallsErr)
	}
	for _, app := range w.apps {
		if !app.isDue(isBusy, w.cfg.Now()) {
			continue
		}
		s, readErr := app.read(ctx, w.upstream.StalledFor(app.ID))
		if errors.Is(readErr, client.ErrNotAuthorized) {
			w.deny(app)
			continue
		}
		if readErr != nil {
			err = errors.Join(err, fmt.Errorf("read the offsets of app %q: %w", app.ID, readErr))
		}
		w.upstream.Observe(app.ID, s, app.life.UpstreamLife, w.cfg.Now().UnixMilli())
	}
	return err
}

// Hold is [progress.Upstream.Hold]. It holds all inputs while the reader doesn't know its upstream apps yet.
func (w *Watcher) Hold(s *progress.Snapshot) *progress.Snapshot {
	held := w.upstream.Hold(s)
	if w.isInDoubt() {
		for _, topic := range w.cfg.Inputs {
			held.Supplied[topic] = progress.Supply{IsShared: true}
		}
	}
	return held
}

// HasFed is [progress.Upstream.HasFed]. It is false while the reader doesn't know its upstream apps yet.
func (w *Watcher) HasFed(until time.Time) bool {
	return !w.isInDoubt() && w.upstream.HasFed(until.UnixMilli())
}

func (w *Watcher) isInDoubt() bool {
	return len(w.cfg.Inputs) > 0 && w.doubt.holds(w.cfg.Now(), w.cfg.Patience)
}

// Status returns the apps that are behind, and those that the reader may not watch.
func (w *Watcher) Status() progress.UpstreamStatus {
	return progress.UpstreamStatus{Waits: w.upstream.Waits(), Missing: w.missing, Unknown: w.doubt.describe(w.cfg.Now(), w.cfg.Patience)}
}

// Forget ends a running search, and discards what the Watcher knows about the apps. Call it when the process stops taking snapshots.
func (w *Watcher) Forget() {
	w.searcher.stop()
	w.follow(nil)
	w.doubt = doubt{}
}

// take replaces the apps with the result of a search. After a failure, it keeps the known ones.
func (w *Watcher) take(result searchResult) {
	w.doubt.observe(result.Unread, result.err)
	if result.err == nil {
		w.follow(result.Apps)
		w.upstream.Resume(result.stalls)
		w.missing = result.Missing
	}
}

func (w *Watcher) follow(apps []progress.UpstreamApp) {
	var next []*watched
	for _, app := range apps {
		one := &watched{cfg: &w.cfg, gaps: map[client.Partition]plantopic.Gap{}, failovers: progress.FailoversOf(app, w.cfg.Limits)}
		if i := slices.IndexFunc(w.apps, func(known *watched) bool { return known.ID == app.ID }); i >= 0 {
			one = w.apps[i]
		}
		one.update(app)
		next = append(next, one)
	}
	w.apps = next
	w.upstream.Follow(apps, w.cfg.Now().UnixMilli())
}

// deny stops watching an app after a permission was revoked. The next search will find out which.
func (w *Watcher) deny(denied *watched) {
	var remaining []progress.UpstreamApp
	for _, app := range w.apps {
		if app != denied {
			remaining = append(remaining, app.UpstreamApp)
		}
	}
	w.follow(remaining)
	w.missing = append(slices.Clip(w.missing), missingFor(denied.UpstreamApp, "Read on its plan topic, and Describe on its group and topics"))
	w.searcher.denied = append(w.searcher.denied, denied.ID)
}
