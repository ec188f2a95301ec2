package topics

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/watermark"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/lifecycle/deploy"
	"github.com/leatlog/leat/internal/lifecycle/plantopic"
	"github.com/leatlog/leat/internal/lifecycle/rebuild"
	"github.com/leatlog/leat/internal/pause"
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

// compareSkew adds any skew in the rebuild's input to a comparison. admitted is set at the cutover.
func (m *Manager) compareSkew(ctx context.Context, compared *deploy.Comparison, admitted bool) error {
	skew, _, err := m.measureSkew(ctx, compared.Rebuild, compared.Running)
	if err != nil || skew == nil {
		return err
	}
	if admitted { // if the previous version caught up just before it stopped, the skew comes from a late producer
		if m.atStart.rebuild == nil {
			return errOtherRebuild
		}
		isUnconfirmed, err := rebuild.AwaitsCatchUp(ctx, m.client, plan.RebuildApp(m.app, m.atStart.rebuild.ID))
		if isUnconfirmed {
			compared.AddSkew(skew, false)
		}
		return err
	}
	group, err := m.client.DescribeGroup(ctx, m.app)
	if err != nil {
		return err
	}
	compared.AddSkew(skew, len(group.Members) > 0)
	return nil
}

// CheckSkew returns an error while the previous version must keep running, because it lags in some of the rebuild's
// input partitions. It can take a few seconds. Call it between Prepare and Settle.
//
// Skew alone isn't a reason to wait. If one producer is always an hour late, the skew never goes away, and the new
// version would have seen the same order.
func (m *Manager) CheckSkew(ctx context.Context) error {
	skew, ends, err := m.measureSkew(ctx, m.atStart.rebuild, m.atStart.previous)
	if err != nil || skew == nil {
		return err
	}
	if m.awaitRead(ctx, ends, caughtUpWithin+m.cfg.CommitInterval) {
		return nil
	}
	return fmt.Errorf("%v: this process will report ready when that version has caught up", skew)
}

// FinishBacklog waits until the app has read the input that exists now, and reports whether it did so in time. An app
// that stops right afterwards leaves no skew.
func (m *Manager) FinishBacklog(ctx context.Context, timeout time.Duration) bool {
	read, _, _ := m.plan.Topics(m.app)
	inputs := slices.DeleteFunc(read, func(topic string) bool { return m.plan.Input(topic) == nil })
	ends, err := m.stableEnds(ctx, inputs...)
	return err == nil && m.awaitRead(ctx, ends, timeout)
}

// stableEnds returns the last stable offsets of some topics. It omits empty partitions, in which the app may never commit.
func (m *Manager) stableEnds(ctx context.Context, topics ...string) (rebuild.Offsets, error) {
	partitions := m.partitionsOf(topics...)
	starts, err := m.client.ListOffsets(ctx, partitions, client.EarliestOffset, false)
	if err != nil {
		return nil, err
	}
	ends, err := m.client.ListOffsets(ctx, partitions, client.LatestOffset, true)
	maps.DeleteFunc(ends, func(p client.Partition, end int64) bool { return end <= starts[p] })
	return ends, err
}

// awaitRead reports whether the app reads up to some offsets in time, apart from records that it can't read. It removes
// the offsets that the app has reached.
func (m *Manager) awaitRead(ctx context.Context, ends rebuild.Offsets, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		if committed, err := plantopic.ReadOffsets(ctx, m.client, m.app); err == nil {
			maps.DeleteFunc(ends, func(p client.Partition, end int64) bool {
				return firstUnread(committed[p]) >= end || committed[p].Checkpoint.Input.Postponed == checkpoint.UntilNextProgram
			})
		}
		if len(ends) == 0 {
			return true
		}
		if !pause.For(ctx, drainInterval) {
			return false
		}
	}
}

// measureSkew returns a skew in a rebuild's input, or nil. It also returns the end offsets of the examined partitions that
// have unread records.
func (m *Manager) measureSkew(ctx context.Context, pending *deploy.Rebuild, previous *deploy.Manifest) (*deploy.Skew, rebuild.Offsets, error) {
	groups := pending.NewlyMerged(m.plan.ForRebuild(pending.Operators), previous)
	if len(groups) == 0 {
		return nil, nil, nil
	}
	committed, err := plantopic.ReadOffsets(ctx, m.client, m.app)
	if err != nil {
		return nil, nil, err
	}
	var skew *deploy.Skew
	unreadEnds := rebuild.Offsets{}
	for _, group := range groups {
		partitions := m.partitionsOf(group.Topics...)
		ends, err := m.client.ListOffsets(ctx, partitions, client.LatestOffset, true)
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
			b, err := m.readBoundary(ctx, p, loadedUntil, firstUnread(commit), ends[p])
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

// firstUnread returns the offset from which a task has read nothing. A task that sorts its input reads beyond its commit.
func firstUnread(c checkpoint.Commit) int64 { return max(c.Offset, c.Checkpoint.Input.ReadUntil()) }

// readBoundary reads the records around the offset unread. It ignores those below loadedUntil, which are processed
// before all other input regardless of their times.
func (m *Manager) readBoundary(ctx context.Context, p client.Partition, loadedUntil, unread, end int64) (deploy.Boundary, error) {
	source := m.plan.Input(p.Topic)
	b := deploy.Boundary{Topic: p.Topic, Partition: p.Partition}
	clock := watermark.NoRecords
	from := max(0, loadedUntil, unread-boundarySample)
	err := m.eachEventTime(ctx, source, p, from, end, func(r *plan.Record, eventTime int64) (more bool) {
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
func (m *Manager) eachEventTime(ctx context.Context, source *plan.Source, p client.Partition, from, to int64,
	visit func(r *plan.Record, eventTime int64) (more bool),
) error {
	codec := source.NewCodec(m.plan.Registry)
	err := m.client.ReadRange(ctx, p, from, to, true, func(r *plan.Record) error {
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

func (m *Manager) partitionsOf(topics ...string) (partitions []client.Partition) {
	for _, topic := range topics {
		for i := range m.Layout().Partitions[topic] {
			partitions = append(partitions, client.Partition{Topic: topic, Partition: i})
		}
	}
	return partitions
}
