package stream

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/process/outage"
)

// prepareSchemas checks the app's outputs against their topics' schemas, and reports every mismatch. Unless dryRun is
// set, it also registers the schemas, so that later writes don't need the registry. It waits out registry outages.
func (a *App) prepareSchemas(ctx context.Context, dryRun bool) error {
	waiting := func(err error) {
		a.monitor.Log.Warn().Err(err).Msg("waiting for the Schema Registry before starting")
		a.monitor.Report(err)
	}
	var failed []error
	_, written, _ := a.plan.Topics(a.cfg.AppID)
	for _, s := range a.plan.Schemas {
		skippedByRebuild := a.follower != nil && !slices.Contains(written, s.Topic)
		if !s.Written || skippedByRebuild {
			continue
		}
		part, description := "values", ""
		if s.Key {
			part = "keys"
		}
		err := outage.Outlast(ctx, waiting, func() (err error) {
			description, err = s.Schema.Prepare(ctx, plan.PlaceOf(a.plan.Registry, s.Topic, s.Key), dryRun)
			return err
		})
		if err != nil {
			failed = append(failed, fmt.Errorf("the %s for topic %q: %w", part, s.Topic, err))
		} else if !dryRun {
			a.monitor.Log.Info().Str("topic", s.Topic).Str("part", part).Str("schema", description).Msg("chose the schema of the output")
		}
	}
	return errors.Join(failed...)
}
