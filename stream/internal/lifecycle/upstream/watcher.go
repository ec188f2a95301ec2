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
	"github.com/leatlog/leat/stream/internal/manifest"
)

const (
	// A search for upstream apps lists all topics, so the pause between two searches grows with their number. It is also at least
	// pauseFactor times as long as the previous search took, and restFactor times longer while the reader is at rest.
	searchPause, searchPausePerTopic = time.Second, 20 * time.Millisecond
	pauseFactor, restFactor          = 4, 40
	// requestTimeout is the shortest timeout for a search or a snapshot. It grows on a slow cluster.
	requestTimeout = 5 * time.Second
)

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

// Watcher keeps a [progress.Upstream] up to date. It sends requests only during [Watcher.Read], and is not safe for concurrent use.
type Watcher struct {
	cfg       Config
	directory *Directory
	upstream  *progress.Upstream
	apps      []*watched
	missing   []progress.MissingGrant
	// hasFound is set once a search has succeeded.
	hasFound bool

	// searchedAt is when the last search ended, and pause is the time until a busy reader's next search. wasBusy is set if the reader
	// has had work since.
	searchedAt    time.Time
	pause         time.Duration
	wasBusy       bool
	searchTimeout client.AdaptiveTimeout
}

// NewWatcher returns a Watcher that knows no apps yet.
func NewWatcher(cfg Config) *Watcher {
	return &Watcher{
		cfg:       cfg,
		directory: NewDirectory(cfg.Client, &manifest.New(cfg.Plan, cfg.App, nil).Description, cfg.Inputs),
		upstream:  progress.NewUpstream(cfg.Inputs, cfg.Patience),
	}
}

// Read looks at each upstream app. Call it before each of the reader's own snapshots. isBusy is false if none of the reader's tasks
// has work, in which case an idle upstream app costs one request to each leader of its topics.
//
// An error needs no handling. The reader waits for an app that it can't look at, as it would for one that makes no progress.
func (w *Watcher) Read(ctx context.Context, isBusy bool) (err error) {
	if len(w.cfg.Inputs) == 0 {
		return nil
	}
	ctx = client.WithScope(ctx, nil)
	w.wasBusy = w.wasBusy || isBusy
	if w.isSearchDue() {
		err = w.search(ctx)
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

// Hold is [progress.Upstream.Hold].
func (w *Watcher) Hold(s *progress.Snapshot) *progress.Snapshot { return w.upstream.Hold(s) }

// HasFed is [progress.Upstream.HasFed]. It also waits for a search to succeed, but not for longer than for an app.
func (w *Watcher) HasFed(until time.Time) bool {
	knowsApps := w.hasFound || len(w.cfg.Inputs) == 0 || w.cfg.Now().Sub(until) >= w.cfg.Patience
	return knowsApps && w.upstream.HasFed(until.UnixMilli())
}

// Status returns the apps that are behind, and those that the reader may not watch.
func (w *Watcher) Status() progress.UpstreamStatus {
	return progress.UpstreamStatus{Waits: w.upstream.Waits(), Missing: w.missing}
}

// Forget discards what the Watcher knows about the apps' progress. Call it when the process stops taking snapshots.
func (w *Watcher) Forget() {
	w.follow(nil)
	w.searchedAt = time.Time{}
}

func (w *Watcher) isSearchDue() bool {
	if w.wasBusy {
		return time.Since(w.searchedAt) >= w.pause
	}
	return time.Since(w.searchedAt) >= restFactor*w.pause
}

// search replaces the apps. After a failure, it keeps the known ones.
func (w *Watcher) search(ctx context.Context) error {
	began := time.Now()
	var found Found
	err := w.searchTimeout.Try(ctx, requestTimeout, func(ctx context.Context) (err error) {
		found, err = w.directory.Find(ctx)
		return err
	})
	w.searchedAt = time.Now()
	w.wasBusy = err != nil // try again soon
	w.pause = max(searchPause+time.Duration(found.visibleTopics)*searchPausePerTopic, pauseFactor*time.Since(began))
	if err == nil {
		w.follow(found.Apps)
		w.missing = found.Missing
		w.hasFound = true
	}
	return err
}

func (w *Watcher) follow(apps []progress.UpstreamApp) {
	var next []*watched
	for _, app := range apps {
		one := &watched{cfg: &w.cfg, failovers: progress.FailoversOf(app, w.cfg.Limits)}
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
	delete(w.directory.plans, denied.ID)
}
