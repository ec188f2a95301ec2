// Package progress answers the question "how far is the app?".
//
// Many parts need the answer: a join before it goes on without a quiet partition, a client that wants to read its own write, a
// deploy before it drops a topic, a program at the end of its input, and the metric of the lag. No task can give it, because
// records may wait in a repartition topic or in another process. But the cluster knows which offsets the app has committed, and
// where each partition ends. A [Snapshot] holds both, and each answer is a function of one or more snapshots:
//
//	[Tracker]            watermarks, idle partitions, and which records have waited long enough (see package watermark)
//	[Wait]               whether the results include the records before a position
//	[EndOfInput]         whether the app has processed all of its input
//	[Snapshot.Waiting]   in which topics and stores records still wait
//	[Partition.Lag]      how many offsets are left
//	[Freshness]          up to which time a task has all input
//
// plantopic.ReadSnapshot reads snapshots from a cluster. In a running app, readers share them through package poller, but
// the tasks of a large app get theirs from a plantopic.Series, which reads only the changes. [Pace] decides when the tasks get a
// snapshot, and one process passes its conclusions to the others as a [Report].
//
// # Offsets that are no records
//
// Not every offset between the committed one and the end is a record to process. It can be the marker of a transaction, or a record
// that was aborted. A running app commits its offsets past these, so it is enough to compare offsets and wait. A stopped app
// leaves the marker of its last transaction behind. Only reading the offsets tells that from a record, which is what plantopic.Inspect does.
// Offsets that were not inspected count as records. A watermark record is always followed by a record, so it needs no rule.
package progress
