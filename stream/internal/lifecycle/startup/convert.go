package startup

import (
	"cmp"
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
	program, err := c.describeProgram(ctx, missing)
	if err != nil {
		return nil, nil, err
	}
	proposal, err := upgrade.Propose(ctx, c.Client, r, c.Topics.Plan(), program, time.Now())
	if err != nil {
		return nil, nil, err
	}
	compared, err := c.comparePlanned(ctx, proposal.Manifest, program)
	if err != nil {
		return nil, nil, err
	}
	c.warnOfUpgrade(compared)
	if refusal := proposal.Refusal(); refusal != "" && !c.AcceptLostRecords {
		compared.Refuse(refusal)
	}
	return proposal, compared, nil
}

// compareHalfConverted compares the program with an app whose interrupted conversion the next start will finish.
func (c *Checker) compareHalfConverted(ctx context.Context, r transition.Record, missing []string) (*deploy.Comparison, error) {
	converted, err := plantopic.ManifestOf(r)
	if err != nil {
		return nil, err
	}
	program, err := c.describeProgram(ctx, missing)
	if err != nil {
		return nil, err
	}
	compared, err := c.comparePlanned(ctx, cmp.Or(converted, program), program)
	if err != nil {
		return nil, err
	}
	compared.Amend([]deploy.Difference{{Class: deploy.Warning, Operator: c.App, What: "the next start first finishes the app's conversion"}})
	return compared, nil
}

// describeProgram returns the program's manifest on this cluster, without reading the app's. It does without the missing topics.
func (c *Checker) describeProgram(ctx context.Context, missing []string) (*manifest.Manifest, error) {
	if err := c.Topics.LayOut(ctx, missing...); err != nil {
		return nil, err
	}
	program := c.Topics.Manifest()
	return program, c.noteTopics(ctx, program)
}

// comparePlanned compares the program with a converted manifest, some of whose topics may not exist yet.
func (c *Checker) comparePlanned(ctx context.Context, converted, program *manifest.Manifest) (*deploy.Comparison, error) {
	options := plantopic.CompareOptions{AtLeastOnce: c.AtLeastOnce, Planned: true}
	compared, err := deploy.Advised(program, func(edited *manifest.Manifest) (*deploy.Comparison, error) {
		return CompareManifests(ctx, c.Client, converted.Clone(), edited, options, c.AcceptDuplicatesIn)
	})
	if err != nil {
		return nil, err
	}
	return compared, c.compareNeighbours(ctx, compared, program)
}

// warnOfUpgrade tells the user that an app from before 0.2 can't go back.
func (c *Checker) warnOfUpgrade(compared *deploy.Comparison) {
	compared.Rollback = ""
	compared.Amend([]deploy.Difference{{
		Class: deploy.Warning, Operator: c.App,
		What: "a release before 0.2 has run the app: the first start converts it, and that release can't run it again",
	}})
}
