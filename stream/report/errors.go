package report

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// TaskID identifies a task: one partition of one sub-topology.
type TaskID struct {
	SubTopology int
	Partition   int32
}

// String returns the id as "<sub-topology>_<partition>", as in Kafka Streams.
func (t TaskID) String() string { return fmt.Sprintf("%d_%d", t.SubTopology, t.Partition) }

// TaskFailure describes a failed task for Config.RestartTask.
type TaskFailure struct {
	Task TaskID
	// Err is the cause. It wraps an OperatorError if an operator has failed.
	Err error
	// Count is the number of consecutive failures, including this one.
	Count int
	// For is the time since the first of these failures.
	For time.Duration
}

// OperatorError says which operator failed, and on which record. [TaskFailure] and the errors that Config.OnError receives wrap it.
type OperatorError struct {
	// Operator is the name of the operator.
	Operator string
	// Key is the key of the record or aggregate as text, or "" if there is none.
	Key string
	// Topic, Partition and Offset identify the source record. If there was none, as when a window closes,
	// Offset is -1.
	Topic     string
	Partition int32
	Offset    int64
	// RetryAfter is the pause before the record is processed again, or 0 if the error policy does not
	// retry.
	RetryAfter time.Duration
	// Err is the error of the function, serde or store.
	Err error
}

// Error implements error.
func (e *OperatorError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "topology: operator %q failed", e.Operator)
	if e.Offset >= 0 {
		fmt.Fprintf(&b, " on the record at %s-%d@%d", e.Topic, e.Partition, e.Offset)
	} else {
		fmt.Fprintf(&b, " in partition %d", e.Partition)
	}
	if e.Key != "" {
		fmt.Fprintf(&b, ", key %s", e.Key)
	}
	fmt.Fprintf(&b, ": %v", e.Err)
	return b.String()
}

// Unwrap returns the cause.
func (e *OperatorError) Unwrap() error { return e.Err }

// UnreadableError reports offsets of a partition whose batch of records is damaged. The records after it can be read.
//
// An app waits there, whatever its error policies are, until the batch is repaired or `leat app skip` lets it continue.
// Config.OnError receives the error while the app waits, and again if it skips the batch.
type UnreadableError struct {
	Topic     string
	Partition int32
	// First and Last are the offsets of the first and the last record in the batch.
	First, Last int64
	// Err is the reason.
	Err error
}

// Error implements error.
func (e *UnreadableError) Error() string {
	// Another replica may have an intact copy, so this advice comes before any way to skip the batch that a reader adds.
	return fmt.Sprintf("client: partition %s-%d: cannot read offsets %d to %d: %v: "+
		"first run `leat partition verify %[1]s %[2]d`, which repairs a damaged replica from the others", e.Topic, e.Partition, e.First, e.Last, e.Err)
}

// Unwrap returns the reason.
func (e *UnreadableError) Unwrap() error { return e.Err }

// LostRecordsError means that the cluster has lost records that the app needed.
//
// If they were unread records of an input topic, the app reports the error to Config.OnError and continues, because the retention of
// a topic may delete records before the app reads them. If an internal topic has lost records, or an input has lost some that the app
// has processed, the app fails, unless Config.AcceptLostRecords is set.
type LostRecordsError struct {
	Topic     string
	Partition int32
	// From is the next offset that the app wanted to read, and To is where it continues. The records between them are lost. If To
	// is less than From, the log has lost records that the app had already read, for example through an unclean leader
	// election. The app has then not read the records that replaced them.
	From, To int64
}

// Error implements error.
func (e *LostRecordsError) Error() string {
	if e.To < e.From {
		return fmt.Sprintf("topic %q, partition %d: the log ends at offset %d, though the app had read it up to offset %d: "+
			"records were lost, for example by an unclean leader election", e.Topic, e.Partition, e.To, e.From)
	}
	return fmt.Sprintf("topic %q, partition %d: the records from offset %d to before %d were deleted before the app had read them",
		e.Topic, e.Partition, e.From, e.To)
}

// HistoryError means that the state of an app, its positions in its inputs and the positions of its sinks may not belong together.
// The app was copied from another cluster or has moved to one, or a broker, a topic or a target was restored from a backup. The app
// stops, because it would process records twice or not at all. See docs/guides/savepoints.md.
type HistoryError struct {
	// What describes the situation, and Do the way out.
	What, Do string
	// Err is a [LostRecordsError] or nil.
	Err error
}

// Error implements error.
func (e *HistoryError) Error() string { return e.What + ": " + e.Do }

// Unwrap returns Err.
func (e *HistoryError) Unwrap() error { return e.Err }

// PartitionerError means that the producers of a topic use another partitioner than Kafka's clients, but an operator of
// the app relies on the partitions of the keys. The app continues, and reports the error once for each topic to Config.OnError.
type PartitionerError struct {
	Topic string
	// Partitioner is the partitioner of the producers: "sarama" or "librdkafka", as in topology.Partitioner.
	Partitioner string
}

// Error implements error.
func (e *PartitionerError) Error() string {
	clients := "sarama and goka"
	option := "SaramaHash"
	setting := "sarama.NewMurmur2Partitioner"
	if e.Partitioner == "librdkafka" {
		clients = "librdkafka and clients based on it"
		option = "LibrdkafkaHash"
		setting = "partitioner=murmur2_random"
	}
	return fmt.Sprintf("topic %q has its keys in the partitions that %s choose by default, not in those of Kafka's clients, "+
		"so joins with topics of other producers miss most matches, and queries by key miss most keys: "+
		"add topology.PartitionedBy(topology.%s) to the From of this topic, or set %s in its producers and write the topic again",
		e.Topic, clients, option, setting)
}

// ErrNotOwner is what [errors.Is] finds in a [NotOwnerError].
var ErrNotOwner = errors.New("stream: the task does not run in this process")

// NotOwnerError is an [ErrNotOwner] with the owner of the task.
type NotOwnerError struct {
	Task TaskID
	// Address is the query address of the owner. It is "" if the owner has none, or runs another version of the app.
	Address string
}

// Error implements error.
func (e *NotOwnerError) Error() string {
	if e.Address == "" {
		return fmt.Sprintf("%v: task %s", ErrNotOwner, e.Task)
	}
	return fmt.Sprintf("%v: task %s runs at %s", ErrNotOwner, e.Task, e.Address)
}

// Is reports whether target is [ErrNotOwner].
func (e *NotOwnerError) Is(target error) bool { return target == ErrNotOwner }

// PlanError is the error of App.Run if the plan would misread or lose what earlier plans of the app have left in the cluster, or
// if the keys of an input that it would begin to read are in the wrong partitions.
type PlanError struct {
	// Differences has a text for each difference, which says what to do about it. Incompatible ones come first.
	Differences []string
}

// Error implements error.
func (e *PlanError) Error() string {
	return "the topology would misread or lose data in the cluster, so the start is refused. " +
		"Follow the advice below:\n\t" + strings.Join(e.Differences, "\n\t")
}
