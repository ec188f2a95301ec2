package plan

import (
	"time"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/rollupinfo"
)

// Observable is a [Processor] that tells what its operators do. Only the goroutine of the task uses it, between the other
// methods of the Processor.
type Observable interface {
	// Observe makes each operator examine its next few records. All other records are only counted.
	Observe(Observation)
	// Operators calls f with the figures of each operator since the last call.
	Operators(f func(OperatorFigures))
	// Watermarks calls f with the watermark at the input of each operator, as of the last Punctuate or Flush. It can call f
	// for each input of an operator that merges several.
	Watermarks(f func(OperatorWatermark))
}

// OperatorWatermark is the watermark of an operator in one task. That of a repartition belongs to the task that reads it.
type OperatorWatermark struct {
	Operator string
	// Time is in milliseconds since the Unix epoch, or NoTime.
	Time int64
	// Needed is set if results depend on it, in this operator or a later one.
	Needed bool
	// Idle is set if all partitions that feed the operator in this task are idle.
	Idle bool
	// Writer is the partition of the task for which a repartition waits, or -1. The task sets it.
	Writer int32
}

// Observation says how operators examine records.
type Observation struct {
	// Elapsed reads a monotonic clock.
	Elapsed func() time.Duration
	// Sampled has the names of the operators that copy some of their results.
	Sampled []string
}

// OperatorFigures is what an operator has done in one task during some time.
type OperatorFigures struct {
	Operator string
	// In and Out are exact numbers of records. A repartition has In where it is written, and Out where it is read.
	In, Out uint64
	// Unmatched is the part of Out that a left or outer join has emitted without a match.
	Unmatched uint64
	// Spent is the time for the Timed records that were examined, without the time of the operators behind this one.
	Timed int
	Spent time.Duration
	// Decoding is the time in which encoding/json has decoded the values of Decoded records of a topic. It is a part of Spent, unless
	// the task has decoded them ahead, to sort them.
	Decoded  int
	Decoding time.Duration
	// Keys has the key of each examined record if the operator works by key.
	Keys []string
	// Samples are results, see Observation.Sampled.
	Samples []Sample
	// Rollup is the present state of a metrics rollup, or nil for other operators. It never changes.
	Rollup *rollupinfo.Figures
	// Decisions are those of an event-sourced entity.
	Decisions entityinfo.Decisions
}

// Sample is a record as [Text].
type Sample struct {
	// Key and Value are nil for null.
	Key   *string `json:"key"`
	Value *string `json:"value"`
	// Timestamp is the event time in milliseconds since the Unix epoch.
	Timestamp int64 `json:"timestamp_ms"`
	Partition int32 `json:"partition"`
}

// CacheFigures has the metrics of the write-back cache of a store since the start of its task.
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

// Cached is a [Processor] with caches.
type Cached interface {
	// Caches calls f for each cache. Only the goroutine of the task calls it.
	Caches(f func(CacheFigures))
	// ReadBack makes the caches decode each value that they write, and continue with the result. A test then shows at once
	// what a serde loses, which an app would show only after a restart.
	ReadBack()
}
