package sinks

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/kafka/client"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/engine/progress"
)

// This file keeps the partitions of all sinks for one sink.Ordered server close together in event time.
//
// Suppose that the server was down from 10:00 to 12:00. If one partition delivered its whole backlog first, the server would reject
// the other partitions' first hour. So the writers share a floor, which is the event time up to which the backlog has been delivered.
// A writer only sends records up to sink.Order.Lead past the floor.
//
// Any writer can raise the floor, in a round of three steps:
//
//  1. It notes its partition's end, and waits for sink.Order.Delay.
//  2. It waits until the app has processed the input that exists now, stage by stage. All records that could belong before the
//     noted ones are then in the sinks' topics.
//  3. It notes the ends of those topics. From then on, the floor follows the earliest partition that hasn't reached its noted end.
//
// The earliest partition can always raise the floor to its own next record, so the writers can't deadlock. Each step waits for fixed
// offsets, so neither an empty partition nor a sender that keeps lagging holds the floor back. Without a backlog, a round finishes
// long before the lead is used up, and no record waits.
//
// Writers learn about each other only from committed offsets, so it doesn't matter which process runs them.

// view is the app's progress, as the cluster has reported it.
type view struct {
	*progress.Snapshot
	// writers has the last commit in each of the server's partitions.
	writers map[client.Partition]standing
}

// standing is a writer's progress.
type standing struct {
	position int64
	checkpoint.SinkOrder
}

// floor returns the highest floor that a writer has committed.
func (v *view) floor() (floor int64) {
	for _, w := range v.writers {
		floor = max(floor, w.Floor)
	}
	return floor
}

// partition returns a partition's offsets. They are zero if the partition no longer exists.
func (v *view) partition(p client.Partition) progress.Partition {
	if partitions := v.Topics[p.Topic]; int(p.Partition) < len(partitions) {
		return partitions[p.Partition]
	}
	return progress.Partition{}
}

// watermark returns the lowest watermark that the tasks reading sources have committed for their output topic.
func (v *view) watermark(topic string, sources []string) int64 {
	tasks := 1
	for _, source := range sources {
		tasks = max(tasks, len(v.Topics[source]))
	}
	least := int64(math.MaxInt64)
	for _, promised := range v.Promised(topic, sources, tasks) {
		least = min(least, promised.Time)
	}
	return least
}

// round is one attempt to raise the floor.
type round struct {
	// covered is the end of the writer's partition when the round began. ceiling is the latest time that the writer has
	// seen before that offset. The round says nothing about later records, so it can't raise the floor above ceiling.
	covered, ceiling int64
	notBefore        time.Time
	// isFirst is set if the server has no floor yet. Such a round skips the delay, and ends as soon as it has found the earliest record.
	isFirst bool
	// stages lists the topics that are still to be waited for. The last stage holds the sinks' own topics.
	stages [][]string
	// passed lists the topics of the previous stage.
	passed []string
	// goals has the unfinished partitions in stages[0]. It is nil until that stage begins.
	goals map[client.Partition]*goal
	// waitsFor describes what held the round up at the last view.
	waitsFor string
}

// goal is the offset that a partition's reader has to reach.
type goal struct {
	end int64
	// watermark is the upstream tasks' watermark when the goal was set. The reader must also have emitted all results
	// that are due by then.
	watermark int64
	// calling identifies the work that the task had begun but not finished when it reached the end, such as closing many windows.
	// That work is done once progress.Partition.Calling changes.
	calling int64
}

// reachedBy reports whether a task has committed all results of the records before the goal.
func (g *goal) reachedBy(p progress.Partition) bool {
	if p.Processed < min(g.end, p.End) && p.Unread == progress.Records {
		return false
	}
	if due := p.Checkpoint.Input.Due(); due != 0 && due <= g.watermark {
		return false
	}
	if g.calling == 0 {
		g.calling = p.Calling
	}
	return p.Calling == 0 || p.Calling != g.calling
}

// observe advances the round using a new view. It returns the time to which the floor may safely be raised, or 0 if
// the round is still waiting for upstream tasks.
func (r *round) observe(v *view, own standing, now time.Time) (floor int64, done bool) {
	if r.isFirst && own.Floor > 0 {
		return 0, true
	}
	if own.position < r.covered {
		r.ceiling = max(r.ceiling, own.Time)
	}
	if now.Before(r.notBefore) {
		r.waitsFor = "results that may still be computed"
		return 0, false
	}
	if !r.passUpstream(v) {
		return 0, false
	}
	floor = r.ceiling
	for p, g := range r.goals {
		if w := v.writers[p]; w.position < min(g.end, v.partition(p).End) && w.Time < floor {
			floor = w.Time
			r.waitsFor = fmt.Sprintf("older records in %s", p)
		}
	}
	return floor, floor == r.ceiling && own.position >= r.covered
}

// passUpstream moves past the finished stages, and reports whether the last stage has begun.
func (r *round) passUpstream(v *view) bool {
	for {
		if r.goals == nil {
			r.goals = map[client.Partition]*goal{}
			for _, topic := range r.stages[0] {
				watermark := v.watermark(topic, r.passed)
				for i, end := range v.Ends(topic) {
					r.goals[client.Partition{Topic: topic, Partition: int32(i)}] = &goal{end: end, watermark: watermark}
				}
			}
		}
		if len(r.stages) == 1 {
			return true
		}
		maps.DeleteFunc(r.goals, func(p client.Partition, g *goal) bool { return g.reachedBy(v.partition(p)) })
		if len(r.goals) > 0 {
			first := slices.MinFunc(slices.Collect(maps.Keys(r.goals)), client.Partition.Compare)
			r.waitsFor = fmt.Sprintf("unprocessed records in %s", first)
			return false
		}
		r.passed = r.stages[0]
		r.stages = r.stages[1:]
		r.goals = nil
	}
}
