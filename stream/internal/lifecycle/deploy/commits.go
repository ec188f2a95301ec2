package deploy

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/stream/internal/engine/checkpoint"
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Commits holds an app's committed offsets, by topic and partition. Partitions without a commit have the zero value.
type Commits map[string][]checkpoint.Commit

// Add adds the offset of a partition.
func (c Commits) Add(topic string, partition int32, offset int64, saved checkpoint.Checkpoint) {
	for int(partition) >= len(c[topic]) {
		c[topic] = append(c[topic], checkpoint.Commit{})
	}
	c[topic][partition] = checkpoint.Commit{Offset: offset, Checkpoint: saved}
}

// At returns a partition's commit, or the zero value.
func (c Commits) At(topic string, partition int32) checkpoint.Commit {
	if int(partition) >= len(c[topic]) {
		return checkpoint.Commit{}
	}
	return c[topic][partition]
}

// all returns the commits of all topics, in any order.
func (c Commits) all() []checkpoint.Commit { return slices.Concat(slices.Collect(maps.Values(c))...) }

// Has reports whether a partition has a commit. An offset of 0 counts only if a task has committed it.
func (c Commits) Has(topic string, partition int32) bool {
	commit := c.At(topic, partition)
	return commit.Offset > 0 || commit.Checkpoint.Task.Commits > 0
}

// HasRead reports whether a task has committed in a topic since the last reset.
func (c Commits) HasRead(topic string) bool {
	return slices.ContainsFunc(c[topic], func(one checkpoint.Commit) bool { return one.Checkpoint.Task.Commits > 0 })
}

// OfTask returns a task's newest checkpoint, given its source topics and partition.
func (c Commits) OfTask(topics []string, partition int) checkpoint.Checkpoint {
	latest := checkpoint.Initial()
	turn := latest.Task.LatestTurn
	for _, topic := range topics {
		saved := c.At(topic, int32(partition)).Checkpoint
		if saved.Task.Commits > latest.Task.Commits {
			latest = saved
		}
		if saved.Task.Commits > 0 && saved.Task.LatestTurn.Compare(&turn) > 0 { // a source that lags saves its own turn
			turn = saved.Task.LatestTurn
		}
	}
	latest.Task.LatestTurn = turn
	return latest
}

// FollowReset reports whether the app was just reset: some offsets were committed by the reset, and no task has
// replaced them yet.
func (c Commits) FollowReset() bool {
	return slices.ContainsFunc(c.all(), func(one checkpoint.Commit) bool {
		return one.Checkpoint.Task.Commits == 0 && one.Checkpoint.TopicID != [16]byte{}
	})
}

// renewed returns the sink topics that Leat 0.1 has deleted in a reset or a restore, according to the checkpoints.
func (c Commits) renewed() (topics checkpoint.NameSet) {
	for _, commit := range c.all() {
		topics = topics.Union(commit.Checkpoint.Reset.Renewed)
	}
	return topics
}

// reached returns the greatest event time that the readers of some topics have reached, or NoTime.
func (c Commits) reached(topics []string) int64 {
	time := int64(plan.NoTime)
	for _, topic := range topics {
		for _, commit := range c[topic] {
			if n := &commit.Checkpoint; n.Task.Commits > 0 && n.Task.StreamTime != plan.NoTime { // timers and windows can be ahead of the records
				time = max(time, n.Task.StreamTime, n.Task.LatestTurn.Time, n.Input.Reached, n.Input.Applied().Time)
			}
		}
	}
	return time
}

// hold reports whether any checkpoint lists a store as holding unfinished work.
func (c Commits) hold(store string) bool {
	return slices.ContainsFunc(c.all(), func(one checkpoint.Commit) bool { return one.Checkpoint.Work.Holding.Contains(store) })
}

// cut returns the committed offsets of some topics.
func (c Commits) cut(topics ...string) manifest.Cut {
	cut := manifest.Cut{}
	for _, topic := range topics {
		offsets := []int64{}
		for _, commit := range c[topic] {
			offsets = append(offsets, max(0, commit.Offset))
		}
		for len(offsets) > 0 && offsets[len(offsets)-1] == 0 {
			offsets = offsets[:len(offsets)-1]
		}
		cut[topic] = offsets
	}
	return cut
}

// isBehind reports whether the app has yet to reach some offsets in a topic.
func (c Commits) isBehind(topic string, offsets []int64) bool {
	return plan.Offsets{topic: offsets}.Exceeds(plan.Offsets(c.cut(topic)))
}

func (c Commits) bookmarks(topic string, partitions int32) []checkpoint.Bookmark {
	bookmarks := make([]checkpoint.Bookmark, max(int(partitions), len(c[topic])))
	for partition, commit := range c[topic] {
		bookmarks[partition] = commit.Bookmark()
	}
	return bookmarks
}

// anyHasBackfilled reports whether some task has finished its backfills for a generation.
func (c Commits) anyHasBackfilled(generation int64) bool {
	return slices.ContainsFunc(c.all(), func(one checkpoint.Commit) bool { return one.Checkpoint.Work.Deployed.Backfilled >= generation })
}

// hasGap reports whether a task has recorded a gap of at least some kind in a topic.
func (c Commits) hasGap(topic string, kind checkpoint.GapKind) bool {
	return slices.ContainsFunc(c[topic], func(one checkpoint.Commit) bool { return one.Checkpoint.Timeline.Gap.Kind >= kind })
}

// RewoundInputs returns the inputs whose state a reset has deleted, and that the app has yet to read again.
func (c Commits) RewoundInputs() []string {
	return slices.DeleteFunc(slices.Collect(maps.Keys(c)), func(topic string) bool {
		return !slices.ContainsFunc(c[topic], func(one checkpoint.Commit) bool { return one.Checkpoint.Reset.FedState })
	})
}

// standsAtCut reports whether the app still stands exactly at the cut in some topics.
func standsAtCut(c manifest.Cut, commits Commits, topics ...string) bool {
	now := commits.cut(topics...)
	hasMoved := func(topic string) bool {
		offsets, isKnown := c[topic]
		return !isKnown || !slices.Equal(offsets, now[topic])
	}
	return c != nil && !slices.ContainsFunc(topics, hasMoved)
}
