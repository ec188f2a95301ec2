package plan

import (
	"slices"

	"github.com/leatlog/leat/internal/engine/prop"
)

// Progress lets operators tell a source without records from one whose records have not reached them yet.
// Its times are wall times in milliseconds since the Unix epoch, or 0 if nothing is known.
type Progress struct {
	// Complete is a time before which all input is processed and committed, also in the sub-topologies
	// that lead to this one.
	Complete int64
	// Available is the time from which the input topics were available, at least until Complete.
	Available int64
	// Snapshots is the number of offset snapshots so far. Each has begun after the end of the one before it.
	Snapshots int64
	// PauseMS is the longest time until the next one, if all goes well.
	PauseMS int64
	// Draining is set at the end of a replay. No partition becomes idle then, and no window closes by the clock, so ordered tasks do not
	// wait for that.
	Draining bool
	// Horizon is the time of the first turn that an app which drains does not process, or 0 if it processes no input. See
	// progress.Snapshot.Horizon.
	Horizon int64
	// Ended is set if the input has ended. No partition waits for the idle time then.
	Ended bool
	// Inputs has an element for each source, or none before the first snapshot.
	Inputs []InputProgress
	// Outputs has an element for each sink, or none if nothing is known.
	Outputs []OutputProgress
}

// InputProgress is what is proven about a source. Due, Needed, Ends and Idle have an element for each partition.
type InputProgress struct {
	// Due and Needed are the latest proof of order, or nil. The records below Due have waited long enough. Once a task has
	// read all ordered sources up to Needed, it has all records that they have to wait for.
	Due, Needed []int64
	// Withheld says what that proof leaves out: the results that operators before a repartition topic were holding. Its Time means nothing.
	Withheld Watermark
	// Ends are the ends at the last snapshot, and Idle is set for the partitions that were idle then.
	Ends []int64
	Idle []bool
	// Writers describes the tasks that write a repartition topic. It holds for a task that has read its partition up to Ends.
	Writers Writers
	// Reached is the watermark of the whole topic of a source with [Source.Follows]: the least that the tasks of its active
	// partitions have committed, or the greatest of all if none is active. In that case it is at least Lead.
	Reached int64
	// Lead is the greatest time that tasks have seen in the topics of [Source.Leaders]. Rising is set if these have unread records.
	Lead   int64
	Rising bool
}

// Writers combines the watermarks that the writers of a topic have committed.
type Writers struct {
	// Watermark has the least time of those that are not idle.
	Watermark
	// Greatest is the greatest time of all. The watermark moves there when the others are idle.
	Greatest int64
	// Slowest is the partition of the writer for which the watermark waits, or -1.
	Slowest int32
}

// OutputProgress is what is proven about all tasks that write the topic of a sink with [Sink.Feeds].
type OutputProgress struct {
	// Watermark is the least one that they have committed, without those that are idle. All records that it covers are in the topic
	// already, so it holds for any record that is appended from now on.
	Watermark int64
	// Complete is [Progress.Complete] for all of them. It is known only for a sink with [Sink.HandsOver].
	Complete int64
}

// NeedsProgress reports whether the tasks of the sub-topology depend on [Progress]: an operator follows the clock, or a source has a
// watermark, which must pass it when it is without records.
func (s *SubTopology) NeedsProgress() bool {
	return slices.ContainsFunc(s.Sources, func(source Source) bool { return source.Timed }) ||
		slices.ContainsFunc(s.Operators, func(o Operator) bool { return o.Clock == prop.ClockWhenIdle })
}
