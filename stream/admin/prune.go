package admin

import (
	"context"
	"fmt"

	"github.com/leatlog/leat/internal/lifecycle/prune"
	"github.com/leatlog/leat/stream"
	"github.com/leatlog/leat/stream/internal/member"
)

// PruneOptions configures [Prune].
type PruneOptions struct {
	// DryRun returns the report without deleting anything.
	DryRun bool
	// IncludeRecent also deletes the stores that the last deploy has retired less than a day ago. Without them, a rollback
	// has to recompute its stores, and is refused if their input is gone.
	IncludeRecent bool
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
// If Prune fails, repeat it. The current version can run and restart meanwhile, but a deploy has to finish the prune
// first. The error is [stream.ErrNoApp] if the cluster has no such app.
func Prune(ctx context.Context, cfg stream.Config, options PruneOptions) (*PruneReport, error) {
	if err := member.CheckAppID(cfg.AppID); err != nil {
		return nil, err
	}
	c, err := connect(cfg)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	report, err := prune.Run(ctx, prune.Config{App: cfg.AppID, Client: c, Log: cfg.Logger, DryRun: options.DryRun, IncludeRecent: options.IncludeRecent})
	if err != nil {
		return nil, fmt.Errorf("stream: prune app %q: %w", cfg.AppID, err)
	}
	return (*PruneReport)(report), nil
}
