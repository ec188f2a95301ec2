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
)

// ErrNoApp means that the cluster holds no data for the app.
var ErrNoApp = errors.New("the cluster has no data of the app")

// Config configures [Run].
type Config struct {
	App    string
	Client *client.Client
	Log    zerolog.Logger
	DryRun bool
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
		return nil, ErrNoApp
	}
	manifest, err := p.readManifest(ctx)
	if err != nil {
		return nil, err
	}
	report, err := p.survey(ctx, manifest)
	if err != nil || p.cfg.DryRun || manifest == nil {
		return report, err
	}
	if err := offline.CheckDeletable(ctx, p.cfg.Client, report.Deleted); err != nil {
		return nil, fmt.Errorf("nothing was changed: %w", err)
	}
	// Continue even if there is nothing to delete, because an interrupted prune may have left its marker in the plan
	// topic.
	report, err = p.deleteIfUnused(ctx, report.Deleted)
	if err != nil {
		return nil, fmt.Errorf("the prune is not complete: run it again: %w", err)
	}
	return report, nil
}

// deleteIfUnused marks the topics as being pruned, and then deletes those that are still unused. It checks again
// because a rollback may have started using a topic before the marker was written.
func (p prune) deleteIfUnused(ctx context.Context, topics []string) (*Report, error) {
	p.cfg.Log.Debug().Strs("topics", topics).Msg("announcing a prune")
	if err := plantopic.WritePruning(ctx, p.cfg.Client, p.cfg.App, topics, time.Now()); err != nil {
		return nil, err
	}
	manifest, err := p.readManifest(ctx)
	if err != nil {
		return nil, err
	}
	report, err := p.survey(ctx, manifest)
	if err != nil {
		return nil, err
	}
	report.Deleted = slices.DeleteFunc(report.Deleted, func(name string) bool { return !slices.Contains(topics, name) })
	p.cfg.Log.Debug().Strs("topics", report.Deleted).Msg("deleting unused topics")
	if err := offline.DeleteTopics(ctx, p.cfg.Client, report.Deleted...); err != nil {
		return nil, err
	}
	return report, plantopic.WritePruning(ctx, p.cfg.Client, p.cfg.App, nil, time.Now())
}

// readManifest returns the app's manifest, or nil if it has none. It fails while another command replaces the app's topics.
func (p prune) readManifest(ctx context.Context) (*deploy.Manifest, error) {
	history, err := plantopic.ReadHistory(ctx, p.cfg.Client, p.cfg.App)
	if err != nil {
		return nil, err
	}
	manifest, err := plantopic.ReadManifest(ctx, p.cfg.Client, p.cfg.App)
	if err != nil || manifest == nil {
		return nil, err
	}
	if manifest.Resetting || manifest.Rescaling != 0 || history.Mark.State == plantopic.Restoring {
		return nil, errors.New("a reset, rescale or restore is incomplete: finish it first, as `leat app describe` explains")
	}
	return manifest, nil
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
