package startup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/pause"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/watermark"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/lifecycle/deploy"
	"github.com/leatlog/leat/stream/internal/lifecycle/plantopic"
)

// inputTimes reads the event times of input records, using the program's own functions. It keeps no state.
type inputTimes struct{ *env }

// leaveOutTruncated makes a rebuild, or an app that was reset, skip the windows whose input retention has partly
// deleted. Recomputing them would replace correct results with wrong ones. The reset can't do this itself, because
// only the program can read a record's event time.
func (it *inputTimes) leaveOutTruncated(ctx context.Context, old, mine *deploy.Manifest, commits deploy.Commits) error {
	if it.cfg.Follower != nil {
		var err error
		if commits, err = it.cfg.Follower.ServingCommits(ctx); err != nil {
			return err
		}
	}
	lost := map[string][]deploy.Truncation{}
	for _, sub := range it.topics.Plan().SubTopologies {
		for _, source := range sub.Sources {
			if source.Internal || source.Redrive || !mine.FeedsAddedWindows(old, source.Name) {
				continue
			}
			rewound := func(commit checkpoint.Commit) bool { return commit.Checkpoint.Reset.FedState }
			if it.cfg.Follower == nil && !slices.ContainsFunc(commits[source.Name], rewound) {
				continue
			}
			found, err := it.truncations(ctx, &source, commits[source.Name])
			if err != nil {
				return fmt.Errorf("find the time from which topic %s is complete: %w", source.Name, err)
			}
			lost[source.Name] = found
		}
	}
	for _, o := range mine.LeaveOutTruncated(old, lost) {
		if it.cfg.Follower != nil && it.cfg.Follower.Seeds().Has(o.Store) {
			continue
		}
		until := o.Windows.PartialUntil(mine.Deployment().Began[o.Store])
		it.log.Warn().Str("operator", o.Name).Str("until", plan.TimeText(until)).
			Msg("an input has lost its oldest records, so the windows that begin at or before this time are left out and keep their previous results")
	}
	return nil
}

// truncationsOf implements [plantopic.CompareOptions.Truncations]. Once the rebuild has begun, the result stays fixed,
// because it does no harm if retention deletes records that the rebuild has already read.
func (c *Checker) truncationsOf(ctx context.Context, topic string, commits []checkpoint.Commit) ([]deploy.Truncation, error) {
	if pending := c.atStart.rebuild; pending != nil {
		recorded, err := plantopic.ReadTruncations(ctx, c.client, plan.RebuildApp(c.app, pending.ID))
		if found, isRecorded := recorded[topic]; isRecorded || err != nil {
			return found, err
		}
	}
	return c.times.truncationsOf(ctx, topic, commits)
}

// recordTruncations waits until a rebuild has begun to read all of its inputs, and records its [plantopic.Truncations].
func (it *inputTimes) recordTruncations(ctx context.Context) error {
	recorded, err := plantopic.ReadTruncations(ctx, it.client, it.app)
	if err != nil || recorded != nil {
		return err
	}
	found := plantopic.Truncations{}
	for _, input := range it.topics.Manifest().Topics {
		if input.Role != "source" {
			continue
		}
		if err := it.awaitFirstCommits(ctx, input.Topic); err != nil {
			return err
		}
		served, err := it.cfg.Follower.ServingCommits(ctx)
		if err != nil {
			return err
		}
		found[input.Topic], err = it.truncationsOf(ctx, input.Topic, served[input.Topic])
		if err != nil {
			return err
		}
	}
	return plantopic.WriteTruncations(ctx, it.client, it.app, found, it.cfg.Now())
}

func (it *inputTimes) awaitFirstCommits(ctx context.Context, topic string) error {
	const interval = 100 * time.Millisecond
	for range pause.Every(ctx, interval) {
		committed, err := plantopic.ReadOffsets(ctx, it.client, it.app)
		isMissing := func(p client.Partition) bool { return committed[p].Checkpoint.Task.Commits == 0 }
		if err != nil || !slices.ContainsFunc(it.topics.PartitionsOf(topic), isMissing) {
			return err
		}
	}
	return ctx.Err()
}

// truncationsOf describes what an input has lost by now.
func (it *inputTimes) truncationsOf(ctx context.Context, topic string, commits []checkpoint.Commit) ([]deploy.Truncation, error) {
	if source := it.topics.Plan().Input(topic); source != nil && source.Timed {
		return it.truncations(ctx, source, commits)
	}
	return nil, nil
}

// truncations describes the partitions of an input that have lost their beginning.
func (it *inputTimes) truncations(ctx context.Context, source *plan.Source, commits []checkpoint.Commit) (found []deploy.Truncation, err error) {
	partitions := it.topics.PartitionsOf(source.Name)
	starts, ends, err := it.client.Bounds(ctx, partitions, true)
	if err != nil {
		return nil, err
	}
	for _, p := range partitions {
		var commit checkpoint.Commit
		if int(p.Partition) < len(commits) {
			commit = commits[p.Partition]
		}
		if starts[p] == 0 && !commit.Checkpoint.Provenance.Cut {
			continue
		}
		retained, err := it.oldestTime(ctx, source, p, starts[p], ends[p])
		if err != nil {
			return nil, err
		}
		lostUntil := cmp.Or(commit.Checkpoint.Provenance.LostUntil, plan.NoTime)
		if clock := commit.Checkpoint.Input.Clock; clock != nil { // the app once read the lost records, so its checkpoint bounds their times
			lostUntil = max(lostUntil, clock.Time.Time)
		}
		found = append(found, deploy.Truncation{LostUntil: lostUntil, Retained: retained})
	}
	return found, nil
}

// oldestTime estimates the event time from which a truncated partition is complete. See [deploy.Truncation.Retained].
//
// Whether a record was late depends on the records before it, which are gone. The very first record may be a
// straggler from hours earlier, so oldestTime uses the latest time in a sample of the oldest records. The windows
// that the sample covers won't be recomputed, so the sample is only a small share of the partition.
func (it *inputTimes) oldestTime(ctx context.Context, source *plan.Source, p client.Partition, start, end int64) (int64, error) {
	const (
		share  = 20
		fewest = 2
		most   = 10_000
	)
	left := min(max((end-start)/share, fewest), most)
	clock := watermark.NoRecords
	err := it.eachEventTime(ctx, source, p, start, end, func(r *plan.Record, eventTime int64) (more bool) {
		clock, _ = clock.After(eventTime, r.Timestamp, source.Guards)
		left--
		return left > 0
	})
	if clock.Time == plan.NoTime {
		return plan.NoTime, err
	}
	return clock.Time + source.DisorderMS, err
}

// eachEventTime visits the committed records that have an event time in the offset range [from, to), until visit returns false.
func (it *inputTimes) eachEventTime(ctx context.Context, source *plan.Source, p client.Partition, from, to int64,
	visit func(r *plan.Record, eventTime int64) (more bool),
) error {
	codec := source.NewCodec(it.topics.Plan().Registry)
	err := it.client.ReadRange(ctx, p, from, to, true, func(r *plan.Record) error {
		eventTime, moves, err := codec.Time(r)
		if errors.Is(err, plan.ErrTemporary) {
			return err
		}
		if err != nil || !moves { // the task will apply the source's error policy
			return nil
		}
		if !visit(r, eventTime) {
			return io.EOF
		}
		return nil
	})
	if _, unreadable := errors.AsType[*client.UnreadableError](err); unreadable { // the task will report or skip the batch
		return nil
	}
	return err
}
