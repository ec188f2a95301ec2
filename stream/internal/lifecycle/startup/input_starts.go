package startup

import (
	"context"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
)

const (
	// inputStartInterval is how often a process looks up how far retention has advanced.
	inputStartInterval = 10 * time.Minute
	// sampledPartitions limits how many of an input's partitions it reads for that.
	sampledPartitions = 8
)

// FollowRetention keeps [plan.Deployment.InputStart] up to date until ctx ends. A rebuild only records what retention had
// deleted when it began. Call it after Settle.
func (d *Deployer) FollowRetention(ctx context.Context) {
	if d.cfg.Follower != nil {
		if err := d.checker.times.recordTruncations(ctx); err != nil && ctx.Err() == nil {
			d.log.Warn().Err(err).Msg("could not record where the rebuild began, so windows won't be corrected if their input expires before the cutover")
		}
		return
	}
	inputs := d.topics.Manifest().InputsOfClosedWindows()
	for len(inputs) > 0 {
		starts, err := d.checker.times.inputStarts(ctx, inputs)
		if err == nil {
			d.result.inputStarts.Store(starts)
		} else if ctx.Err() == nil {
			d.log.Warn().Err(err).Msg("could not read the inputs' oldest records, so the stores keep their closed windows for now")
		}
		if !pause.For(ctx, inputStartInterval) {
			return
		}
	}
}

// inputStarts returns, for each store, the event time before which one of its inputs has lost records.
func (it *inputTimes) inputStarts(ctx context.Context, storesByInput map[string][]string) (map[string]int64, error) {
	starts := map[string]int64{}
	for topic, stores := range storesByInput {
		times, err := it.firstTimes(ctx, it.topics.Plan().Input(topic))
		if err != nil {
			return nil, err
		}
		if len(times) == 0 {
			continue
		}
		for _, store := range stores {
			starts[store] = max(starts[store], slices.Min(times)) // one wrong clock must not expire all windows
		}
	}
	return starts, nil
}

// firstTimes returns the event times of the oldest records in some of an input's truncated partitions.
func (it *inputTimes) firstTimes(ctx context.Context, source *plan.Source) (times []int64, err error) {
	partitions := it.topics.PartitionsOf(source.Name)
	starts, ends, err := it.client.Bounds(ctx, partitions, true)
	if err != nil {
		return nil, err
	}
	truncated := slices.DeleteFunc(slices.Clone(partitions), func(p client.Partition) bool { return starts[p] == 0 || starts[p] >= ends[p] })
	for _, p := range truncated[:min(len(truncated), sampledPartitions)] {
		enough := len(times) + 2
		err := it.eachEventTime(ctx, source, p, starts[p], ends[p], func(_ *plan.Record, eventTime int64) (more bool) {
			times = append(times, eventTime)
			return len(times) < enough
		})
		if err != nil {
			return nil, err
		}
	}
	return times, nil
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
