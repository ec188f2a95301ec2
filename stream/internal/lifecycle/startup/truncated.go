package startup

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// leaveOutTruncated makes a rebuild, or an app that was reset, skip the windows whose input retention has partly
// deleted. Recomputing them would replace correct results with wrong ones. The tasks themselves deal with records that are
// deleted later.
func (c *Checker) leaveOutTruncated(ctx context.Context, next *deploy.Succession, commits deploy.Commits) error {
	var lost map[string][]deploy.Truncation
	var seeds deploy.Seeds
	if f := c.Follower; f != nil {
		lost = f.Rebuild().Truncations()
		seeds = f.Rebuild().Seeds
	} else if rewound := commits.RewoundInputs(); len(rewound) > 0 {
		starts, err := plantopic.ListOffsets(ctx, c.Client, rewound, client.EarliestOffset)
		if err != nil {
			return err
		}
		lost = commits.Truncations(starts, nil)
	}
	for _, o := range next.LeaveOutTruncated(lost) {
		if !seeds.Has(o.Store) {
			until := o.Windows.PartialUntil(deploy.Deployment(next.Manifest()).Began[o.Store])
			c.Log.Warn().Str("operator", o.Name).Str("until", plan.TimeText(until)).
				Msg("an input has lost its oldest records, so the windows that begin at or before this time are left out and keep their previous results")
		}
	}
	return nil
}

// inputStartInterval is how often a process looks up how far retention has advanced.
const inputStartInterval = 10 * time.Minute

// FollowRetention keeps [plan.Deployment.InputStart] up to date until ctx ends. Call it after Settle.
func (d *Deployer) FollowRetention(ctx context.Context) {
	inputs := deploy.InputsOfClosedWindows(d.Topics.Manifest())
	for len(inputs) > 0 && d.Follower == nil {
		starts, err := d.inputStarts(ctx, inputs)
		if err == nil {
			d.result.inputStarts.Store(starts)
		} else if ctx.Err() == nil {
			d.Log.Warn().Err(err).Msg("could not find where the inputs begin, so the stores keep their closed windows for now")
		}
		if !pause.For(ctx, inputStartInterval) {
			return
		}
	}
}

// inputStarts returns, for each store, an event time before which one of its inputs has lost records.
func (d *Deployer) inputStarts(ctx context.Context, storesByInput map[string][]string) (map[string]int64, error) {
	offsets, err := plantopic.ListOffsets(ctx, d.Client, slices.Collect(maps.Keys(storesByInput)), client.EarliestOffset)
	if err != nil {
		return nil, err
	}
	commits, err := plantopic.ReadCommits(ctx, d.Client, d.App, false)
	starts := map[string]int64{}
	for topic, stores := range storesByInput {
		for partition, commit := range commits[topic] {
			for _, store := range stores {
				starts[store] = max(starts[store], commit.Checkpoint.Timeline.Passed(offsets.At(topic, int32(partition))))
			}
		}
	}
	return starts, err
}

// setDeployment publishes a deployment for the tasks that open from now on.
func (r *Result) setDeployment(d plan.Deployment) {
	d.InputStart = func(store string) int64 {
		starts, _ := r.inputStarts.Load().(map[string]int64)
		if start, found := starts[store]; found {
			return start
		}
		return plan.NoTime
	}
	r.deployment.Store(&d)
}
