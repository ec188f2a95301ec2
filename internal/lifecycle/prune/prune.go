// Package prune deletes the internal topics that earlier versions of an app have left behind. It implements
// admin.Prune, which documents the rules.
package prune

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/offline"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/internal/lifecycle/transition"
)

// Config configures [Run].
type Config struct {
	App    string
	Client *client.Client
	Log    zerolog.Logger
	DryRun bool
	// IncludeRecent is documented in admin.PruneOptions.
	IncludeRecent bool
}

// Report describes what a prune does. admin.PruneReport documents the fields.
type Report struct {
	Deleted []string
	Kept    map[string]string
}

// Run deletes an app's unused topics. The app may be running. If Run fails, call it again.
func Run(ctx context.Context, cfg Config) (*Report, error) { return prune{cfg}.run(ctx) }

// prune is a [Run] in progress.
type prune struct{ cfg Config }

func (p prune) run(ctx context.Context) (*Report, error) {
	isApp, err := plantopic.IsApp(ctx, p.cfg.Client, p.cfg.App)
	if err != nil {
		return nil, err
	}
	if !isApp {
		return nil, plantopic.ErrNoApp
	}
	app := offline.App{ID: p.cfg.App, Client: p.cfg.Client, Log: p.cfg.Log}
	for {
		basis, err := app.Read(ctx)
		if err != nil {
			return nil, err
		}
		if basis.Unfinished.HoldsApp() {
			return nil, basis.Unfinished.Refusal()
		}
		report, err := p.survey(ctx, basis.Manifest)
		isDone := err == nil && len(report.Deleted) == 0 && basis.Unfinished.Kind == ""
		if err != nil || p.cfg.DryRun || isDone {
			return report, err
		}
		op, err := p.begin(ctx, basis, report.Deleted)
		if errors.Is(err, transition.ErrConflict) { // a rollback may have started using one of the topics
			continue
		}
		if err != nil {
			return nil, err
		}
		report.Deleted = op.Obsolete
		return report, op.Finish(ctx, offline.CleanUp)
	}
}

// begin commits a prune of some topics, or takes over the prune that is unfinished. No deploy can begin until it ends.
func (p prune) begin(ctx context.Context, basis *offline.Basis, topics []string) (*offline.Operation, error) {
	if basis.Unfinished.Kind == transition.Prune {
		return basis.TakeOver(ctx)
	}
	work := plantopic.Work{Command: fmt.Sprintf("`leat app prune %s`", p.cfg.App), Obsolete: topics}
	return basis.Commit(ctx, offline.Change{Kind: transition.Prune, Manifest: basis.Record.Manifest, Work: work})
}

// survey decides which of the unused topics can be deleted. It changes nothing.
func (p prune) survey(ctx context.Context, manifest *deploy.Manifest) (*Report, error) {
	report := &Report{Deleted: []string{}, Kept: map[string]string{}}
	unused, err := plantopic.UnusedTopics(ctx, p.cfg.Client, manifest)
	if err != nil {
		return nil, err
	}
	for _, topic := range unused {
		reason, err := p.reasonToKeep(ctx, manifest, topic)
		if err != nil {
			return nil, err
		}
		if reason == "" {
			report.Deleted = append(report.Deleted, topic)
		} else {
			report.Kept[topic] = reason
		}
	}
	return report, nil
}

// reasonToKeep returns why an unused topic must stay, or "" if it can be deleted.
func (p prune) reasonToKeep(ctx context.Context, manifest *deploy.Manifest, topic string) (string, error) {
	if until, isKept := manifest.KeepsForRollback(topic); isKept && time.Now().Before(until) && !p.cfg.IncludeRecent {
		return fmt.Sprintf("a rollback would need it: prune again after %s, or add --include-recent", until.Format(time.RFC3339)), nil
	}
	if manifest.CorrectsWith(topic) {
		commits, err := plantopic.ReadCommits(ctx, p.cfg.Client, p.cfg.App, false)
		if err != nil || manifest.IsCuttingOver(commits) {
			return "the app is still comparing it with a rebuilt store: run the app, and prune again later", err
		}
	}
	if !slices.Contains(manifest.SinkTopics(), topic) {
		return "", nil
	}
	waiting, err := plantopic.Waiting(ctx, p.cfg.Client, p.cfg.App, []deploy.Place{{Topic: topic}})
	switch {
	case err != nil:
		return "", err
	case len(waiting) > 0:
		return "it has records that its sink has not written: add the sink again to write them", nil
	case manifest.LeftRowsInTarget(topic):
		return fmt.Sprintf("its sink wrote a table, and a re-added sink could otherwise keep stale rows unnoticed: "+
			"once the target is empty or gone, run `leat topic delete %s`", topic), nil
	}
	return "", nil
}
