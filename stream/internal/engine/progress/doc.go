// Package progress determines how much of its input an app has processed.
//
// A join needs to know this before it proceeds without a quiet partition. So does a client that wants to read its own
// write, a deploy that is about to drop a topic, and a program that stops at the end of its input. No single task can
// tell, because records may be waiting in a repartition topic or in another process. But the cluster knows the app's
// committed offsets, and each partition's end offset. A [Snapshot] holds both, and everything else is computed from
// snapshots:
//
//	[Tracker]            watermarks, idle partitions, which records have waited long enough, and how far the clock may advance
//	[Failovers]          which input topics may have records on their way, because a leader has failed
//	[Upstream]           how far other apps have fed the input topics
//	[Wait]               whether the results include the records before a position
//	[EndOfInput]         whether the app has processed all of its input
//	[CatchUp]            whether the tables have caught up after a reset or a restore
//	[Snapshot.Waiting]   which topics and stores still hold unfinished records
//	[Partition.Lag]      how many offsets are left
//	[Freshness]          the time up to which a task has processed all input
//
// plantopic.ReadSnapshot reads snapshots from a cluster. In a running app, readers share them through package poller,
// except that a large app's tasks use a plantopic.Series, which reads only the changes. [Pace] decides when to take
// the next snapshot. One process does so, and sends its conclusions to the others as a [Report].
//
// # Offsets that aren't records
//
// An offset between the committed offset and the end can also belong to a transaction marker or an aborted record. A
// running app commits past those, so it is enough to compare offsets and wait. A stopped app, however, leaves its
// last transaction's marker unread. The only way to distinguish that marker from a record is to fetch it, which
// plantopic.Inspect does. Uninspected offsets count as records. Watermark records need no special handling, because a
// data record always follows them.
package progress
