package worker

import (
	"context"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/checkpoint"
	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/internal/mutant"
	"github.com/leatlog/leat/internal/state/changelog"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/report"
)

// A commit says how far its changelogs go, because the cluster can be wrong about that.
//
// Suppose that the broker which leads a changelog is cut off from the others, and they elect a new leader. A task commits
// there, and then moves to another process. That process still knows the former leader, and asks it for the end of the
// changelog. The former leader does not know that it was replaced, and answers with an end from before the commit. The task
// would continue at the offsets of that commit, but without its state.
//
// So the metadata of each commit has the offsets after the last changelog records, and a task does not open its stores while the
// cluster reports earlier ends. It asks again, and its client soon learns of the new leader. If the end stays too early,
// the changelog has really lost committed records, for example in an unclean election.

// formerLeaderTimeout is for how long a task asks for the end of a changelog before it considers the missing records lost.
const formerLeaderTimeout = time.Minute

// endFunc returns the end of a store's changelog.
type endFunc func(t *Task, store int) int64

// acknowledgedEnd is the exact [endFunc]. The producer must have been flushed.
func (t *Task) acknowledgedEnd(store int) int64 { return t.Stores[store].End() }

// forecast predicts a changelog's end before the cluster has acknowledged the records. That usually works, because the
// task is the only writer. It fails in a producer's first transaction, and if a coordinator has repeated a marker.
type forecast struct {
	// first is the expected offset of the open transaction's first record.
	first   int64
	records int64
}

// expectedEnd is the [endFunc] that doesn't need a flush, and can be wrong.
func (t *Task) expectedEnd(store int) int64 {
	if f := t.forecasts[store]; f.records > 0 {
		return f.first + f.records
	}
	return t.acknowledgedEnd(store)
}

// missedForecast reports whether a changelog doesn't end where it was expected to. The producer must have been flushed.
func (t *Task) missedForecast() bool {
	for i := range t.Stores {
		if t.expectedEnd(i) != t.acknowledgedEnd(i) {
			return true
		}
	}
	return false
}

// expectMarkers begins the next forecasts after a commit, which adds one marker to each changelog that it has written.
func (t *Task) expectMarkers() {
	for i, f := range t.forecasts {
		if f.records > 0 {
			t.forecasts[i] = forecast{first: t.acknowledgedEnd(i) + 1}
		}
	}
}

// changelogEnds returns the ends for the metadata of a commit.
func (t *Task) changelogEnds(endOf endFunc) (ends checkpoint.ChangelogEnds) {
	for i, s := range t.Stores {
		if end := endOf(t, i); end > 0 {
			p := t.worker.cfg.Changelog(t.ID, t.Sub.Stores[i])
			ends = ends.With(p.Topic, p.Partition, s.LogID(), end)
		}
	}
	return ends
}

// committedEnds returns the ends in the newest checkpoint of a task.
func committedEnds(sources []client.Partition, positions map[client.Partition]Position) (ends checkpoint.ChangelogEnds) {
	if mutant.Is(mutant.RestoreTrustsEnd) {
		return nil
	}
	newest := int64(-1)
	for _, p := range sources {
		if saved := positions[p].Checkpoint; saved.Changelogs != nil && saved.Task.Commits > newest {
			newest = saved.Task.Commits
			ends = saved.Changelogs
		}
	}
	return ends
}

// boundsOfCommit returns the bounds of a changelog, as soon as they include the committed records. It runs in a job.
func (t *Task) boundsOfCommit(ctx context.Context, spec state.Spec, committed checkpoint.ChangelogEnds) (changelog.Bounds, error) {
	c := t.worker.cfg
	p := c.Changelog(t.ID, spec)
	for waited, pause := time.Duration(0), 50*time.Millisecond; ; waited, pause = waited+pause, min(2*pause, 2*time.Second) {
		bounds, err := c.bounds(ctx, t.ID, spec)
		written := committed.Of(p.Topic, p.Partition, bounds.Log)
		switch {
		case err != nil || spec.NoChangelog || bounds.End >= written:
			return bounds, err
		case waited >= formerLeaderTimeout && c.AcceptLostRecords:
			c.Observer.Lost(p, written, bounds.End)
			return bounds, nil
		case waited >= formerLeaderTimeout:
			return bounds, c.refuseLostState(spec, &report.LostRecordsError{Topic: p.Topic, Partition: p.Partition, From: written, To: bounds.End})
		case waited == 0:
			t.worker.log.Warn().Stringer("task", t.ID).Str("store", spec.Name).Int64("end", bounds.End).Int64("committed", written).
				Msg("a broker reports that a changelog ends before the last commit. It may no longer be the leader, so the task waits and asks again")
		}
		if c.Pause != nil && !c.Pause(ctx, pause) {
			return bounds, ctx.Err()
		}
	}
}

// refuseLostState explains why a store does not open after its changelog has lost records.
func (c *Config) refuseLostState(spec state.Spec, lost *report.LostRecordsError) error {
	if spec.Topic == "" {
		return RefuseLoss(c.App, lost)
	}
	return fmt.Errorf("store %q has lost records that cannot be computed again: %w: restore the topic from a backup, "+
		"and do not reset the app, because its other stores may have all that is left of them", spec.Name, lost)
}
