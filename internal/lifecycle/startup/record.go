package startup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/internal/lifecycle/rebuild"
)

// maxPlanTries bounds how often a start compares its plan again because another process has written
// one in the meantime.
const maxPlanTries = 20

// settlePlan repeats the comparison with the recorded plan, and records this program's plan if it differs. If
// hasTasks is false, recording is postponed unless the app's structure has changed. topicExists says whether the plan
// topic exists.
//
// If several programs start at once, the order of their records in the topic decides. After writing its manifest,
// each program checks whether another manifest got in first, and if so, compares again.
func (d *Deployer) settlePlan(ctx context.Context, topicExists, hasTasks bool) (v verdict, err error) {
	commits, err := plantopic.ReadCommits(ctx, d.client, d.app, false) // read first, so the commits can't be newer than the manifest
	if err != nil {
		return v, err
	}
	found, end, err := d.checker.lastManifests(ctx, topicExists)
	if err != nil {
		return v, err
	}
	write := func(manifest []byte) error {
		return plantopic.Write(ctx, d.client, d.app, d.app, manifest, d.cfg.Now())
	}
	written := false
	for range maxPlanTries {
		if v, err = d.checker.judge(ctx, found, commits, true); err != nil {
			if written { // the other program won, so restore its manifest
				err = errors.Join(err, write(found[len(found)-1]))
			}
			return v, err
		}
		if err := d.awaitRebuild(ctx, &v); errors.Is(err, rebuild.ErrOver) { // another process has recorded its plan meanwhile
			if found, end, err = d.checker.lastManifests(ctx, true); err != nil {
				return v, err
			}
			continue
		} else if err != nil {
			return v, err
		}
		canWait := !hasTasks && !v.restructures
		skipsWrite := bytes.Equal(v.encoded, v.recorded) || canWait
		if !written && skipsWrite {
			return v, nil
		}
		if err := d.createBeforeManifest(ctx, v.manifest, topicExists); err != nil {
			return v, err
		}
		if err := write(v.encoded); err != nil {
			return v, err
		}
		written, topicExists = true, true
		since, newEnd, err := plantopic.Values(ctx, d.client, d.app, d.app, end)
		if err != nil {
			return v, err
		}
		before := 0
		for before < len(since) && !bytes.Equal(since[before], v.encoded) {
			before++
		}
		if before == 0 {
			// Prepare has already checked this. But if two apps start together, only a check after the write is sure to see the
			// conflict.
			err := plantopic.CheckNeighbours(ctx, d.client, d.topics.Manifest())
			if err == nil {
				err = plantopic.CheckNotPrunedSince(ctx, d.client, v.manifest, end)
			}
			if errors.Is(err, plantopic.ErrSharedTopic) || errors.Is(err, plantopic.ErrPruning) {
				err = errors.Join(err, write(v.recorded))
			} else if err == nil {
				d.logStarts(v.manifest)
				d.warnOfRecreatedOutputs(&v)
			}
			return v, err
		}
		found, end = since[:before], newEnd
	}
	return v, fmt.Errorf("the plan of the app was replaced %d times during the start, because other programs start with this AppID: start one of them first", maxPlanTries)
}

// logStarts logs where the results begin for each windowed store that this deploy has added.
func (d *Deployer) logStarts(recorded *deploy.Manifest) {
	began := recorded.Deployment().Began
	for _, s := range recorded.Stores {
		isLatest := func(start deploy.Start) bool {
			return start.Place == "store "+s.Name && start.Generation > recorded.Backfilled
		}
		if time, found := began[s.Name]; found && slices.ContainsFunc(recorded.Starts, isLatest) {
			d.log.Info().Str("operator", s.Operator).Str("until", plan.TimeText(s.Windows.PartialUntil(time))).
				Msg("a new operator leaves out the windows that begin at or before this time, because it has missed some of their records")
		}
	}
}

func (d *Deployer) warnOfRecreatedOutputs(v *verdict) {
	for _, topic := range v.manifest.RecreatedTableOutputs(v.previous) {
		d.log.Warn().Str("topic", topic).Msg("a table's output topic was deleted and recreated, so it may lack the rows that haven't " +
			"changed since; to write all rows again, pass a higher topology.Version to the table's To")
	}
}

// createBeforeManifest creates the topics that must exist when a manifest is recorded. Without its new changelog, a
// replaced store would look deleted to the next process that starts.
func (d *Deployer) createBeforeManifest(ctx context.Context, next *deploy.Manifest, planTopicExists bool) error {
	wanted := slices.DeleteFunc(d.creator.InternalTopics(), func(t client.NewTopic) bool { return !slices.Contains(next.ReplacedChangelogs(), t.Name) })
	if !planTopicExists {
		wanted = append(wanted, d.creator.PlanTopic())
	}
	return d.creator.CreateInternal(ctx, wanted)
}

// awaitRebuild waits until the changelogs in a verdict are complete, so that the app can adopt them.
// It then adds the rebuild's outcome to the verdict.
func (d *Deployer) awaitRebuild(ctx context.Context, v *verdict) error {
	isUnexpected := v.rebuild != nil && d.checker.atStart.rebuild == nil
	if isUnexpected || !d.checker.hasChangelogsOf(*v) {
		return errOtherRebuild
	}
	if v.rebuild == nil {
		return nil
	}
	outcome, err := d.AwaitRebuild(ctx)
	if err != nil {
		return err
	}
	v.manifest.Adopt(outcome, v.previous, v.commits)
	return v.deriveFromManifest()
}
