package startup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/watermark"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/drain"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/internal/lifecycle/rebuild"
)

// This file measures whether the previous version's partitions are close enough in event time for a rebuild to take
// over. See [deploy.Skew].

const (
	// boundarySample is the number of offsets before the committed one from which a partition's time is computed. The
	// checkpoint has a time too, but the previous version may have assigned event times differently.
	boundarySample = 100
	// caughtUpWithin is how quickly an app must process the input that exists now in order to count as caught up.
	caughtUpWithin = 3 * time.Second
)

// inputTimes reads the event times of input records, using the program's own functions. It keeps no state.
type inputTimes struct{ *env }

// measureSkew returns a skew in a rebuild's input, or nil. It also returns the end offsets of the examined partitions that
// have unread records.
func (it *inputTimes) measureSkew(ctx context.Context, pending *deploy.Rebuild, previous *deploy.Manifest) (*deploy.Skew, rebuild.Offsets, error) {
	groups := pending.NewlyMerged(it.topics.Plan().ForRebuild(pending.Operators), previous)
	if len(groups) == 0 {
		return nil, nil, nil
	}
	committed, err := plantopic.ReadOffsets(ctx, it.client, it.app)
	if err != nil {
		return nil, nil, err
	}
	var skew *deploy.Skew
	unreadEnds := rebuild.Offsets{}
	for _, group := range groups {
		partitions := it.topics.PartitionsOf(group.Topics...)
		ends, err := it.client.ListOffsets(ctx, partitions, client.LatestOffset, true)
		if err != nil {
			return nil, nil, err
		}
		var boundaries []deploy.Boundary
		for _, p := range partitions {
			commit := committed[p]
			loadedUntil := commit.Checkpoint.Input.LoadedUntil()
			if slices.Contains(pending.LoadFirst, p.Topic) {
				loadedUntil = max(loadedUntil, commit.Offset)
			}
			b, err := it.readBoundary(ctx, p, loadedUntil, drain.FirstUnread(commit), ends[p])
			if err != nil {
				return nil, nil, fmt.Errorf("find the event time that the app has reached in %s: %w", p, err)
			}
			if commit.Checkpoint.Input.Postponed == checkpoint.UntilNextProgram { // the previous version can't catch up here
				b.Unread = nil
			}
			boundaries = append(boundaries, b)
			if b.Unread != nil {
				unreadEnds[p] = ends[p]
			}
		}
		if skew == nil {
			skew = deploy.FindSkew(group, boundaries)
		}
	}
	return skew, unreadEnds, nil
}

// readBoundary reads the records around the offset unread. It ignores those below loadedUntil, which are processed
// before all other input regardless of their times.
func (it *inputTimes) readBoundary(ctx context.Context, p client.Partition, loadedUntil, unread, end int64) (deploy.Boundary, error) {
	source := it.topics.Plan().Input(p.Topic)
	b := deploy.Boundary{Topic: p.Topic, Partition: p.Partition}
	clock := watermark.NoRecords
	from := max(0, loadedUntil, unread-boundarySample)
	err := it.eachEventTime(ctx, source, p, from, end, func(r *plan.Record, eventTime int64) (more bool) {
		if source.HasSnapshot && plan.IsSnapshot(r.Headers) {
			return true
		}
		clock, _ = clock.After(eventTime, r.Timestamp, source.Guards)
		if clock.Time == plan.NoTime {
			return true
		}
		if r.Offset < unread {
			b.Processed = &deploy.RecordTimes{Event: clock.Time, Written: r.Timestamp}
			return true
		}
		// Partitions can differ by the disorder bound even if they are in step.
		b.Unread = &deploy.RecordTimes{Event: max(clock.Time, clock.Jump) + source.DisorderMS, Written: r.Timestamp}
		return false
	})
	return b, err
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
