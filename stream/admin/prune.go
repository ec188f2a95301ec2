package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/offline"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/member"
)

// PruneOptions configures [Prune].
type PruneOptions struct {
	// DryRun returns the report without deleting anything.
	DryRun bool
}

// PruneReport describes what [Prune] did, or would do in a dry run.
type PruneReport struct {
	// Deleted lists the deleted topics in sorted order.
	Deleted []string `json:"deleted"`
	// Kept explains, for each unused topic that wasn't deleted, why it was kept and what you can do about it.
	Kept map[string]string `json:"kept"`
}

// Prune deletes the internal topics that earlier versions of an app have left behind. The app may be running. If you
// later re-add one of the removed stores, it will begin like a new store. cfg needs AppID and the connection settings.
//
// Prune never deletes the topics of entities and Permanent stores. It also keeps a removed sink's topic if some of the
// topic's records haven't reached the target, or if the sink's input was a table. Without the topic, a re-added table
// sink could leave stale rows in its target unnoticed.
//
// Run one Prune at a time, and repeat it if it fails. Until it has finished, a program that needs one of the topics
// will refuse to start. The error is [stream.ErrNoApp] if the cluster has no such app.
func Prune(ctx context.Context, cfg stream.Config, options PruneOptions) (*PruneReport, error) {
	if err := member.CheckAppID(cfg.AppID); err != nil {
		return nil, err
	}
	c, err := connect(cfg)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	report, err := prune{client: c, cfg: cfg}.run(ctx, options)
	if err != nil {
		return nil, fmt.Errorf("stream: prune app %q: %w", cfg.AppID, err)
	}
	return report, nil
}

// prune is a Prune in progress.
type prune struct {
	client *client.Client
	cfg    stream.Config
}

func (p prune) run(ctx context.Context, options PruneOptions) (*PruneReport, error) {
	isApp, err := plantopic.IsApp(ctx, p.client, p.cfg.AppID)
	if err != nil {
		return nil, err
	}
	if !isApp {
		return nil, stream.ErrNoApp
	}
	manifest, err := p.readManifest(ctx)
	if err != nil {
		return nil, err
	}
	report, err := p.survey(ctx, manifest)
	if err != nil || options.DryRun || manifest == nil {
		return report, err
	}
	if err := offline.CheckDeletable(ctx, p.client, report.Deleted); err != nil {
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
func (p prune) deleteIfUnused(ctx context.Context, topics []string) (*PruneReport, error) {
	p.cfg.Logger.Debug().Strs("topics", topics).Msg("announcing a prune")
	if err := plantopic.WritePruning(ctx, p.client, p.cfg.AppID, topics, time.Now()); err != nil {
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
	p.cfg.Logger.Debug().Strs("topics", report.Deleted).Msg("deleting unused topics")
	if err := offline.DeleteTopics(ctx, p.client, report.Deleted...); err != nil {
		return nil, err
	}
	return report, plantopic.WritePruning(ctx, p.client, p.cfg.AppID, nil, time.Now())
}

// readManifest returns the app's manifest, or nil if it has none. It fails while another command replaces the app's topics.
func (p prune) readManifest(ctx context.Context) (*deploy.Manifest, error) {
	history, err := plantopic.ReadHistory(ctx, p.client, p.cfg.AppID)
	if err != nil {
		return nil, err
	}
	manifest, err := plantopic.ReadManifest(ctx, p.client, p.cfg.AppID)
	if err != nil || manifest == nil {
		return nil, err
	}
	if manifest.Resetting || manifest.Rescaling != 0 || history.Mark.State == plantopic.Restoring {
		return nil, errors.New("a reset, rescale or restore is incomplete: finish it first, as `leat app describe` explains")
	}
	return manifest, nil
}

// survey decides which of the unused topics can be deleted. It changes nothing.
func (p prune) survey(ctx context.Context, manifest *deploy.Manifest) (*PruneReport, error) {
	report := &PruneReport{Deleted: []string{}, Kept: map[string]string{}}
	unused, err := plantopic.UnusedTopics(ctx, p.client, manifest)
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
		commits, err := plantopic.ReadCommits(ctx, p.client, p.cfg.AppID, false)
		if err != nil || manifest.IsCuttingOver(commits) {
			return "the app is still comparing it with a rebuilt store: run the app, and prune again later", err
		}
	}
	if !slices.Contains(manifest.SinkTopics(), topic) {
		return "", nil
	}
	waiting, err := plantopic.Waiting(ctx, p.client, p.cfg.AppID, []deploy.Place{{Topic: topic}})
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
