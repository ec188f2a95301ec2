// Package watermark decides how far event time has got. Its parts are used by the operators, by tasks and by the app, so
// this comment describes the whole mechanism. docs/concepts/time.md describes it for users.
//
// # The problem
//
// Four tasks replay an hour of input and write it to one repartition topic. The first task to commit is at 12:40, while
// the others are at 12:05. If the reader took the greatest timestamp for the time, it would close the windows until 12:40
// and drop most records of the other three as late. A join has the same problem with order: it must not see the order of
// 12:40 before the price of 12:05. Neither happens in live operation, so the results would depend on speed.
//
// The goal is that results depend only on what is in the input partitions. They are those of a model, which package
// internal/testenv/model implements: one thread takes all input in the order of time, and passes each record through the whole graph.
//
// # Stamps
//
// The task that reads a record from an input topic gives it a [plan.Stamp]. Its time is the [PartitionTime]: the greatest
// event time of that partition so far. The stamp stays with the record through operators and repartition topics. It
// answers two questions, and the answers are the same in every run, because only earlier records of the same partition
// have a say:
//
//   - Is the record late? It is if its window had closed at the time of its stamp.
//   - When does the model process it? That is its [plan.Turn]. Any two turns can be compared without asking another task.
//
// An update of a table has the turn of its cause. A timer, a window that closes and a row that expires have a turn of their own: the
// last moment before event time passes them. Their results can have older event times, so the operators behind them lag by as much, and never
// find them late. Only what a commit or the clock causes has no turn, and the compiler keeps that away from ordered operators.
//
// # Watermarks
//
// A [plan.Watermark] W is the promise that all further records have stamps of at least W. So a window that ends before W
// can close: any record that still comes for it is late by its own stamp. The watermark decides only when a result
// appears, and not what it is. Three rules keep the promise:
//
//  1. The watermark of an input partition is its partition time.
//  2. The watermark of an operator is the [Minimum] over its inputs. What it passes on is held back by what it can
//     still emit: cached updates, open windows, waiting records and calls.
//  3. With its offsets, a task commits the watermark of each repartition topic that it writes, see [checkpoint.Promises]. The watermark of the
//     topic is the minimum over its writers. A writer is a task, and not a process, so nothing changes when a task moves.
//
// A reader must not see a watermark before the records that it covers. A snapshot of package progress has the committed offsets, and then the
// ends of the partitions. The records of those commits are before these ends. So the reader applies the minimum when it has read its
// partition up to its end. That costs one number for each task, and one snapshot for all.
//
// A reader with a long backlog would get there only after hours. So writers also put the latest minimum into the topic, as a watermark
// record in front of each thousandth record. An old minimum is safe in any later place.
//
// A task commits partition times and the watermark of its writers in the metadata of its offsets. So they always match its state. It does
// not commit each time that the watermark moves, though, see task.Sparing.
//
// # Order
//
// An operator is ordered if its results can depend on the order of its input. Its task merges the topics that lead to it, in front
// of the operators and on encoded records. It runs a record only if no input can still bring an
// earlier one. An input topic is already sorted by turn. A repartition topic is not, so the task reads ahead and sorts
// what the watermark has not passed yet. Those records need no changelog, because the topic has them: the task commits the
// offset of the oldest one. What does not fit into memory waits in temporary files. Timers fire between the records, each in its turn.
//
// That works only if no operator in the task delays records on their way to an ordered one, and if the task does not feed its own input.
// The compiler makes sure of both. It begins a later stage behind a call or a window, and gives that a copy of the tables that it looks
// up. See stages.go in package topology/internal/pass.
//
// # Input that is not sorted
//
// If a source declares its disorder, the turn of a record is its own event time, and the watermark stays behind the partition time by
// that bound. The output of another app is similar: each record has a [plan.Handover] with its turn there, and with the least
// watermark that the tasks of that app had committed. An old minimum is safe, because the records that it covers are already in the
// topic. [Input] computes turns and watermarks for both, from the records alone. An ordered task sorts behind that watermark as it
// does for a repartition topic.
//
// Such a partition can get earlier records although it has no unread ones. So no proof of order ends the wait for it, but only
// idleness, see [plan.Watermark.Expects]. That would delay each record of a quiet chain of apps by the idle time. So a writer that has
// caught up and has few records says so in each of them, and is then treated like any other producer.
//
// # Input that stops
//
// A partition without records has a watermark that stands still. Two things must happen nevertheless: an ordered task
// must run the last records, after about 100 ms, and windows must close without that partition, after the idle time.
// Both are safe only if the partition really has no records. A backlog, a restore, a slow leader or an open transaction
// look just the same to the task.
//
// So the app asks the cluster. From a series of snapshots, progress.Tracker proves statements about one moment, see [plan.Progress]:
//
//   - "Everything that could precede the records below these offsets is below those offsets." When a task has read that
//     far, it runs the records without waiting for watermarks.
//   - "At this snapshot, these partitions had been without unread records for the idle time." The task applies this to the
//     watermarks that it had before the snapshot, and never to later ones. If a file is loaded into four idle partitions,
//     the first task to commit therefore cannot close the windows of the other three.
//
// A task whose input is idle is not idle yet itself. It may still have to move its own watermark past an idle partition, and
// that closes windows. It may do so much later than its readers, for example if its process has just started. So the watermark that it
// commits says that it is busy until it has reached the greatest time of its inputs, and readers wait for a busy writer.
// An ordered task does so only if results can be waiting in windows or timers, see [plan.Source.Held]. Otherwise each
// quiet partition would delay a join by the idle time.
//
// A task that reads an input topic sees only one partition of it. If that gets no more records, its timers would never fire, and results would
// depend on the number of partitions. So such tasks commit their times, and one whose partition is idle follows those of the others, see
// [plan.Source.Follows]. If a whole topic is quiet, it follows the topics whose records meet its results, see [plan.Source.Leaders].
// Meanwhile its readers must not go on without these results. So a watermark also says when the first one is due, see [plan.Watermark.Due].
//
// At the end of the input, partitions do not wait for the idle time, see [plan.Progress.Ended]. The proofs are the same.
//
// These are the only places where the clock has a say. A record that proves one of them wrong is counted: as out of order,
// or with the reason [plan.DropClosed].
//
// # Added partitions
//
// An unknown partition cannot hold back a watermark. But a snapshot checks for partitions after it has read the committed offsets.
// So a partition that it lacks was added after all records were written from which its watermarks come. One that it has counts at once,
// as a writer that has promised nothing, although no task reads it yet. So producers that write in the order of time lose nothing.
//
// # Rejected designs
//
// A writer could announce that it is idle, as in Flink. That is cheaper than asking the cluster, but the flag is wrong
// after an outage, and whenever the task that wrote it is stuck. The first task to return would close the windows of all
// others, which is the fault that we started with.
//
// Each task could write its watermark to all partitions of the topic, at each commit. That needs no snapshot, and was the first design. But
// with 256 partitions it made 139,000 records a second out of 1,000, and each partition joined each transaction.
//
// Each ordered operator could sort its own input, in a store. Then a count would not wait for a join in the same task.
// But every such operator would need serdes and a changelog for its input, and would write each record once more.
package watermark
