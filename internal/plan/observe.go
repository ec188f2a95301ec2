package plan

import (
	"time"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/rollupinfo"
)

// Observable is the part of a [Processor] that reports what its operators are doing. Only the task's goroutine may use it, between
// calls to the Processor's other methods.
type Observable interface {
	// Observe makes each operator examine its next few records. All other records are only counted.
	Observe(Observation)
	// Operators calls f with the figures of each operator since the last call.
	Operators(f func(OperatorFigures))
	// Watermarks calls f with each operator's input watermark, as of the last Punctuate or Flush. For an operator with
	// several inputs, it may call f once per input.
	Watermarks(f func(OperatorWatermark))
}

// Location is what a task is working on.
type Location struct {
	// Operator is "" if no operator is running, or if the trace is incomplete.
	Operator string
	// Topic and Offset identify the input record. Topic is "" if the work has no single input record, as with a timer or a flush.
	Topic  string
	Offset int64
}

// OperatorWatermark is an operator's watermark in one task. For a repartition, the reading task reports it.
type OperatorWatermark struct {
	Operator string
	// Time is in milliseconds since the Unix epoch, or NoTime.
	Time int64
	// Needed is set if results depend on the watermark, here or downstream.
	Needed bool
	// Idle is set if all partitions that feed the operator in this task are idle.
	Idle bool
	// Writer is the partition of the upstream task that holds back a repartition's watermark, or -1. The task fills it
	// in.
	Writer int32
}

// Observation says how operators examine records.
type Observation struct {
	// Elapsed reads a monotonic clock.
	Elapsed func() time.Duration
	// Sampled names the operators whose output should be sampled.
	Sampled []string
}

// OperatorFigures are an operator's statistics in one task since the previous report.
type OperatorFigures struct {
	Operator string
	// In and Out are exact record counts. For a repartition, the writing task reports In and the reading task reports Out.
	In, Out uint64
	// Unmatched is the part of Out that a left or outer join has emitted without a match.
	Unmatched uint64
	// Timed counts the examined records. Spent is the time they took, excluding downstream operators.
	Timed int
	Spent time.Duration
	// Keys holds the examined records' keys, for finding hot keys. It is empty unless the operator works by key.
	Keys []string
	// Samples holds some of the operator's results, if Observation.Sampled requests them.
	Samples []Sample
	// Rollup is an immutable snapshot of a metrics rollup, or nil for other operators.
	Rollup *rollupinfo.Figures
	// Decisions counts the messages that an event-sourced entity has handled.
	Decisions entityinfo.Decisions
}

// Sample is a record formatted for display, see [Text].
type Sample struct {
	// Key and Value are nil for null.
	Key   *string `json:"key"`
	Value *string `json:"value"`
	// Timestamp is the event time in milliseconds since the Unix epoch.
	Timestamp int64 `json:"timestamp_ms"`
	Partition int32 `json:"partition"`
}

// CacheFigures are the metrics of a store's write-back cache since its task started.
type CacheFigures struct {
	// Store is the name of the store.
	Store string
	// Hits is the number of rows found in the cache, and Misses the number of rows read from the store.
	Hits, Misses uint64
	// Writes is the number of rows written to the store and its changelog.
	Writes uint64
	// Bytes is the current size of the cache.
	Bytes int64
}
