// Package progress answers the question "how far is the app?".
//
// Many parts need the answer: a join before it goes on without a quiet partition, a client that wants to read its own write, a
// deploy before it drops a topic, a program at the end of its input, and the metric of the lag. No task can give it, because
// records may wait in a repartition topic or in another process. But the cluster knows which offsets the app has committed, and
// where each partition ends. A [Snapshot] holds both, and each answer is a function of one or more snapshots:
//
//	[Tracker]            which partitions are idle, and which records have waited long enough (see package watermark)
//	[Wait]               whether the results include the records before a position
//	[EndOfInput]         whether the app has processed all of its input
//	[Snapshot.Waiting]   in which topics and stores records still wait
//	[Partition.Lag]      how many offsets are left
//	[Freshness]          up to which time a task has all input
//
// plantopic.ReadSnapshot reads a snapshot from a cluster. In a running app, all readers share the one of package poller.
//
// # Offsets that are no records
//
// Not every offset between the committed one and the end is a record to process. One rule holds for all functions here,
// see [Partition.Behind] and [Partition.HasRecords]:
//
//	                                         is work for a running app   is lost if the topic is dropped
//	record                                   yes                         yes
//	watermark record                         yes: it can close windows   no
//	transaction marker, or aborted record    no                          no
//
// A running app commits its offsets past all three. So it is enough to compare offsets and wait. A stopped app leaves the
// marker of its last transaction behind, and often a watermark record. Only reading the offsets tells these from records, which is
// what plantopic.Inspect does. Offsets that were not inspected count as records.
package progress
