package startup

import (
	"context"
	"errors"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/offline"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/lifecycle/upgrade"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Convert converts the app if a release from before 0.1 has stored it, see package upgrade. Call it before anything else
// reads the app's plan. It changes nothing if the program doesn't fit the converted app.
//
// A fault of the app itself, such as deleted offsets, doesn't prevent the conversion. The start that follows refuses it with a
// remedy, and those remedies need a converted app.
func (c *Checker) Convert(ctx context.Context, app offline.App) error {
	for {
		r, err := c.lifecycle.Read(ctx)
		if err != nil || !upgrade.IsNeeded(r, c.App, c.Topics.Plan()) {
			return err
		}
		err = c.convert(ctx, app, r)
		if err == nil {
			c.Log.Info().Msgf("converted the app: `leat app prune %s` will delete its previous changelogs", c.App)
			return nil
		}
		// Another process may have begun the conversion, or have finished it and joined the group. Then the refusal is outdated.
		if !errors.Is(err, transition.ErrConflict) && !c.hasChanged(ctx, r) {
			return err
		}
	}
}

// hasChanged reports whether the app has had a commit since its record was r.
func (c *Checker) hasChanged(ctx context.Context, r transition.Record) bool {
	now, err := c.lifecycle.Read(ctx)
	return err == nil && now.Generation != r.Generation
}

func (c *Checker) convert(ctx context.Context, app offline.App, r transition.Record) error {
	if err := plantopic.CheckRelease(ctx, c.Client, c.App); err != nil {
		return err
	}
	proposal, compared, err := c.compareConverted(ctx, r)
	if err == nil {
		err = refusalOf(compared)
	}
	if err != nil {
		return err
	}
	for _, loss := range proposal.Losses {
		c.Log.Warn().Msg("the conversion loses " + loss)
	}
	if err := proposal.Commit(ctx, app); !errors.Is(err, client.ErrGroupNotEmpty) {
		return err
	}
	return plantopic.ErrOtherRelease
}

// compareConverted compares the program with the app as it would be after its conversion.
func (c *Checker) compareConverted(ctx context.Context, r transition.Record, missing ...string) (*upgrade.Proposal, *deploy.Comparison, error) {
	if err := c.Topics.LayOut(ctx, missing...); err != nil {
		return nil, nil, err
	}
	program := c.Topics.Manifest()
	if err := c.noteTopics(ctx, program); err != nil {
		return nil, nil, err
	}
	proposal, err := upgrade.Propose(ctx, c.Client, r, c.Topics.Plan(), program, time.Now())
	if err != nil {
		return nil, nil, err
	}
	options := plantopic.CompareOptions{AtLeastOnce: c.AtLeastOnce, Planned: true}
	compared, err := deploy.Advised(program, func(edited *manifest.Manifest) (*deploy.Comparison, error) {
		return CompareManifests(ctx, c.Client, proposal.Manifest.Clone(), edited, options, c.AcceptDuplicatesIn)
	})
	if err == nil {
		err = c.compareNeighbours(ctx, compared, program)
	}
	if err != nil {
		return nil, nil, err
	}
	compared.Rollback = ""
	compared.Amend([]deploy.Difference{{
		Class: deploy.Warning, Operator: c.App,
		What: "a release from before 0.1 ran the app, so the first start converts it, and that release can't run it again",
	}})
	if refusal := proposal.Refusal(); refusal != "" && !c.AcceptLostRecords {
		compared.Refuse(refusal)
	}
	return proposal, compared, nil
}
