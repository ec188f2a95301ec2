package plan

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/prop"
)

// TTL is the time-to-live of the rows of a key-value store. The zero value keeps them forever.
type TTL struct {
	MS int64 `json:"ms"`
	// Wall is set if rows expire by the clock, and not by event time.
	Wall bool `json:"wall,omitempty"`
}

// Some stores have a second one with their rows in another order: by timestamp for a time-to-live, and by key for sessions
// and sliding windows. That of a store with slices has what was merged of them. IndexSuffix follows the name of the first store in
// its name, and IndexFormat is the format of its keys.
const (
	IndexSuffix = "-index"
	IndexFormat = "index"
)

// String returns a description such as "1h0m0s of event time".
func (t TTL) String() string {
	switch {
	case t.MS == 0:
		return "unlimited"
	case t.Wall:
		return fmt.Sprintf("%v of wall time", duration(t.MS))
	}
	return fmt.Sprintf("%v of event time", duration(t.MS))
}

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

// NeedsProgress reports whether the tasks of the sub-topology depend on [Progress]: an operator follows the clock, or a source has a
// watermark, which must pass it when it is without records.
func (s *SubTopology) NeedsProgress() bool {
	return slices.ContainsFunc(s.Sources, func(source Source) bool { return source.Timed }) ||
		slices.ContainsFunc(s.Operators, func(o Operator) bool { return o.Clock == prop.ClockWhenIdle })
}

// FlowOrder returns the ids of the sub-topologies. The writers of a repartition topic come before its reader, unless they
// form a cycle.
func (p *Physical) FlowOrder() (order []int) {
	seen := map[int]bool{}
	var visit func(id int)
	visit = func(id int) {
		if seen[id] {
			return
		}
		seen[id] = true
		feeds := func(sink Sink) bool {
			return sink.Internal && slices.ContainsFunc(p.SubTopologies[id].Sources, func(s Source) bool { return s.Internal && s.Name == sink.Name })
		}
		for _, s := range p.SubTopologies {
			if slices.ContainsFunc(s.Sinks, feeds) {
				visit(s.ID)
			}
		}
		order = append(order, id)
	}
	for id := range p.SubTopologies {
		visit(id)
	}
	return order
}

// Upstream returns the full names of the topics whose records can reach a sub-topology, grouped by the
// sub-topology that reads them. The groups are in the order in which records pass them, so its own sources
// come last. It follows only those of its own sources that through accepts.
func (p *Physical) Upstream(app string, last int, through func(Source) bool) (stages [][]string) {
	seen := map[int]bool{}
	var visit func(id int)
	visit = func(id int) {
		seen[id] = true
		var topics []string
		for _, source := range p.SubTopologies[id].Sources {
			if !source.Redrive && (id != last || through(source)) {
				topics = append(topics, source.FullName(app))
			}
		}
		feeds := func(sink Sink) bool { return slices.Contains(topics, sink.FullName(app)) }
		for _, s := range p.SubTopologies {
			if !seen[s.ID] && slices.ContainsFunc(s.Sinks, feeds) {
				visit(s.ID)
			}
		}
		stages = append(stages, topics)
	}
	visit(last)
	return stages
}
