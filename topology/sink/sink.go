// Package sink is the interface between a topology and the systems that store its results, such as databases. Pass a
// [Target] to topology.Stream.ToSink. The packages postgres, jsonl and sinktest below this one have targets.
package sink

import (
	"context"
	"errors"
	"fmt"
	"time"
)

var (
	// ErrFenced means that the stored position is not the start of the batch, usually because another process has taken
	// over the partition.
	ErrFenced = errors.New("the stored position is not the start of the batch")
	// ErrRejected means that a batch has a record that the target cannot store. The app finds the record by writing
	// smaller batches, and applies the error policy of the sink to it.
	ErrRejected = errors.New("the target rejects a record")
	// ErrNoPosition is the answer of Position for a target that cannot store one. The app then commits the position to its
	// consumer group after each batch. After a failure the target gets the last batch again, and perhaps later records with it.
	ErrNoPosition = errors.New("the target stores no position")
)

// Target stores records together with its position in each partition. It must be safe for concurrent use, and return
// when ctx ends.
//
// If a target has a method Validate() error, Topology.Build reports its error. If it has a method Close() error, an app
// calls it when it stops.
//
// If a target has a method Destination() string, a deploy will notice when the sink is pointed somewhere else. Return a
// stable name without credentials, such as `table "totals"`.
type Target[K, V any] interface {
	// Position returns Batch.To of the last batch that was stored for the partition, or 0 if there is none. The app
	// calls it before the first batch, after each failure, and about once a second.
	Position(ctx context.Context, p Partition) (int64, error)
	// Write stores the records and sets the position to b.To. It stores nothing and returns [ErrFenced] if the position is
	// not b.From. If all of this is one transaction, each record is stored exactly once. A target without transactions
	// stores the records first, and can get them again after a failure.
	//
	// After [ErrRejected], the position must be unchanged. After any other error, the batch may be stored or not. The app then waits, reads the
	// position and continues there with smaller batches. An error with a method RetryAfter() time.Duration prolongs the wait, up to an hour.
	Write(ctx context.Context, b Batch[K, V]) error
}

// Upserter is an optional interface of a [Target]. Before dead letters are redriven to a target that upserts, Leat warns that they
// can replace newer values.
type Upserter interface {
	// Upserts reports whether a record replaces the earlier ones with the same key.
	Upserts() bool
}

// Lister is an optional interface of a [Target]. It lets an app notice that its cluster has forgotten the sink, for example because it was
// restored from a backup from before the sink began. The app then stops, and does not write the results a second time.
type Lister interface {
	// TopicIDs returns each Partition.TopicID under which the target has a position for the topic and the number of p.
	TopicIDs(ctx context.Context, p Partition) ([]string, error)
}

// FinalOnly is an optional interface of a [Target].
type FinalOnly interface {
	// FinalOnly reports whether the target can neither replace nor mark a provisional record. It then gets none, and the app logs
	// a warning.
	FinalOnly() bool
}

// Ordered is an optional interface of a [Target] that rejects records which are much older than its newest one, as Prometheus does.
//
// The app delivers a backlog to such a target in event-time order, across partitions and processes. Each task's records keep their
// order, and an old record never delays the records that were ready before it. After a failure, the app repeats exactly the batch
// that was in flight, and sets Batch.Repeated.
type Ordered interface {
	Order() Order
}

// Order says how closely the partitions of an [Ordered] target stay together.
type Order struct {
	// Server identifies the system that stores the records. An app's sinks with the same Server stay together too.
	Server string
	// Lead is the event time by which a record may overtake older records that are still waiting in the app.
	Lead time.Duration
	// Delay is how long the server's other sinks may need to compute their records from the same input. If this sink's event time
	// jumps by more than Lead, the sink waits that long for them. Keep Delay well below Lead.
	Delay time.Duration
}

// Partition identifies a partition of the topic that a sink reads.
type Partition struct {
	Topic string
	// TopicID changes when the topic is deleted and created again, or has lost records, which invalidates its positions. Keep the
	// positions of former ids: the app asks for them after the restore of a savepoint.
	TopicID string
	Number  int32
}

// String returns a unique name for the partition, which is also valid for files.
func (p Partition) String() string { return fmt.Sprintf("%s.%s.%d", p.Topic, p.TopicID, p.Number) }

// Batch has consecutive records of a partition.
type Batch[K, V any] struct {
	Partition Partition
	// From and To are the positions before and after the batch.
	From, To int64
	// Repeated reports whether an [Ordered] target may have received these records before a failure, perhaps from another process.
	Repeated bool
	// Records can be empty, because not every offset has a committed record. The target can keep them.
	Records []Record[K, V]
}

// Record is a record of a [Batch].
type Record[K, V any] struct {
	Key   K
	Value V
	// Null reports whether the value is null, which deletes the key from a table. Value is then a zero value.
	Null bool
	// Provisional reports whether the record is the result of a window that was still open at the end of the input. A later run
	// writes the key again. A target that appends records must store this mark, or implement [FinalOnly].
	Provisional bool
	// Time is the event time.
	Time time.Time
	// Offset and the partition identify the record. They are the same if the record is written again.
	Offset int64
}
