package startup

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/stream/internal/lifecycle/transition"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// amendPlan repeats the comparison with the recorded plan, and records this program's plan if it differs. If hasTasks is
// false, recording is postponed unless the app's structure has changed. It returns [transition.ErrConflict] if the
// program may not run without a handover.
func (d *Deployer) amendPlan(ctx context.Context, hasTasks bool) (verdict, error) {
	for {
		v, err := d.checker.readApp(ctx)
		r := v.record
		switch {
		case err != nil:
			return verdict{}, err
		case !r.MayAmend(d.program):
			return verdict{}, transition.ErrConflict
		case d.result.predates(r.Origin):
			return verdict{}, errors.New("the app was reset or restored while this process was not in its group: restart the process")
		case !d.result.IsSettled() && !r.IsVacant() && bytes.Equal(r.Manifest, d.verified.encoded):
			return d.verified, nil
		}
		if err := d.checker.judge(ctx, &v, admittedStage); err != nil {
			return v, err
		}
		if v.compared.Rebuild != nil {
			return v, errOtherRebuild
		}
		canWait := !hasTasks && !v.restructures
		if !r.IsVacant() && (canWait || bytes.Equal(v.encoded, r.Manifest)) {
			return v, d.checker.lifecycle.LockOutOldReleases(ctx, r)
		}
		if err := d.createBeforeManifest(ctx, &v); err != nil {
			return v, err
		}
		err = transition.Amend(ctx, d.checker.lifecycle, r, d.program, v.encoded)
		if err == nil {
			d.logConsequences(&v)
		}
		if !errors.Is(err, transition.ErrConflict) {
			return v, err
		}
	}
}

// CreatePlanTopic makes sure that an operation can be recorded.
func (d *Deployer) CreatePlanTopic(ctx context.Context) error {
	topic := d.creator.PlanTopic()
	if found, err := d.Client.Topics(ctx, topic.Name); err != nil || len(found) > 0 {
		return err
	}
	return d.creator.CreateInternal(ctx, []client.NewTopic{topic})
}

// Verify compares the program with a held app, and returns the manifest to commit. If the deploy has a rebuild, Verify
// calls finishRebuild after all of its checks have passed. A rehearsal returns no manifest, and creates no topics.
func (d *Deployer) Verify(ctx context.Context, r transition.Record, isRehearsal bool, finishRebuild func() (deploy.Outcome, error)) ([]byte, error) {
	if err := d.busy.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer d.busy.Release(1)
	if err := d.checker.layOut(ctx); err != nil {
		return nil, err
	}
	v, err := d.judgeHeld(ctx, r)
	if err != nil {
		return nil, err
	}
	if err := d.checkEntities(ctx); err != nil {
		return nil, err
	}
	if v.compared.Rebuild != nil {
		outcome, err := finishRebuild()
		if err == nil && outcome.HasGaps { // only now is it certain what the rebuild has read
			v, err = d.judgeHeld(ctx, r)
		}
		if err != nil {
			return nil, err
		}
		if err := d.adoptRebuild(ctx, &v, outcome); err != nil {
			return nil, err
		}
	}
	if isRehearsal {
		return nil, nil
	}
	if err := d.createBeforeManifest(ctx, &v); err != nil {
		return nil, err
	}
	d.logConsequences(&v)
	d.verified = v
	return v.encoded, nil
}

// judgeHeld compares the program with a held app, and checks that the deploy needs no rebuild that this process doesn't run.
func (d *Deployer) judgeHeld(ctx context.Context, r transition.Record) (verdict, error) {
	commits, err := plantopic.ReadCommits(ctx, d.Client, d.App, true)
	v := verdict{record: r, commits: commits}
	if err == nil {
		err = d.checker.judge(ctx, &v, admittedStage)
	}
	if err == nil && v.compared.Rebuild != nil && !d.IsRebuilding() {
		return v, errOtherRebuild
	}
	return v, err
}

// createBeforeManifest creates the topics that must exist when a manifest is recorded. Without its changelog, a store
// would look deleted to the next process that starts. A new app's other topics come after its first manifest, because
// internal topics without a plan look as if the plan had been lost.
func (d *Deployer) createBeforeManifest(ctx context.Context, v *verdict) error {
	if err := plantopic.CheckNeighbours(ctx, d.Client, d.Topics.Manifest()); err != nil {
		return err
	}
	if err := d.CreatePlanTopic(ctx); err != nil {
		return err
	}
	needed := v.change.ReplacedChangelogs()
	if v.previous.IsRecorded() {
		existing := v.previous.InternalTopics()
		needed = slices.DeleteFunc(v.manifest.InternalTopics(), func(topic string) bool { return slices.Contains(existing, topic) })
	}
	isUnneeded := func(t client.NewTopic) bool { return !slices.Contains(needed, t.Name) }
	return d.creator.CreateInternal(ctx, slices.DeleteFunc(d.creator.InternalTopics(), isUnneeded))
}

func (d *Deployer) logConsequences(v *verdict) {
	if v.change.RestoredTo != "" {
		d.Log.Info().Msg("the cluster was restored from a backup, and the app continues from that instant")
	}
	if outputs := v.succession.UncorrectedOutputs(); len(outputs) > 0 {
		d.Log.Warn().Strs("outputs", outputs).Msg("these outputs keep their outdated rows, because their tables' keys, partitions or inputs " +
			"differ from those before the reset or restore: for an exact copy, write the table to a new topic or sink")
	}
	d.logStarts(v.manifest)
	if previous := v.manifest.Previous; v.restructures && previous != nil && len(previous.Unfinished) > 0 {
		d.Log.Warn().Strs("stores", previous.Unfinished).
			Msg("the previous version has left unfinished records, so it would have to recompute these stores in order to return")
	}
}

// logStarts logs where the results begin for each windowed store that this deploy has added.
func (d *Deployer) logStarts(recorded *manifest.Manifest) {
	began := deploy.Deployment(recorded).Began
	for _, s := range recorded.Stores {
		if time, found := began[s.Name]; found && recorded.AwaitsBackfill(s.Name) {
			d.Log.Info().Str("operator", s.Operator).Str("until", plan.TimeText(s.Windows.PartialUntil(time))).
				Msg("a new operator leaves out the windows that begin at or before this time, because it has missed some of their records")
		}
	}
}
