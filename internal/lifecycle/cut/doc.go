// Package cut steers a rebuild to the exact point at which the serving program stands. That point is called the cut.
//
// # What a cut consists of
//
// For a count, the cut is just the serving program's committed input offsets. Windows also change without a record,
// though. Suppose that the serving program has emitted the hours until 12:00. A rebuild emits nothing, so if it closed
// the hour until 13:00, that result would be lost. If it left the hour until 12:00 open, the new program would repeat it.
//
// So each task commits the end of its last closed window, and the rebuild's store of the same name is pinned to that
// time, see [plan.Bounds]. If the windows change to 30 minutes, the one until 12:30 stays open, even at 12:40.
//
// Pins are per partition. If the new program has other keys, and the serving program stopped with a window closed in only
// some partitions, that window is emitted only for the new keys in the remaining partitions.
//
// # Reaching a cut
//
// While records are in flight in the serving program, the rebuild only follows the offsets. Once the serving program
// is drained, the rebuild takes these steps. Tasks confirm each of them with a [checkpoint.Step].
//
//  1. Each task processes its input up to the cut.
//  2. When a store has received all of its records, and the stores upstream are finished, it is finished too: its
//     event time advances to the cut. Its own watermark might never get there, because it knows neither the records
//     beyond the cut nor which partitions were idle earlier. Likewise, once a topic's writers are finished, its
//     readers stop waiting for earlier records.
//  3. When all stores are finished and all topics are empty, the tasks rest.
//
// A task that has committed its rest writes nothing more, even after a restart, unless it receives a record or the
// serving program commits again. So when all tasks rest and all topics are empty, the app can take over the changelogs.
//
// # The head start
//
// A program that doesn't need order reads its partitions at different speeds. Suppose that it stops after 12:05 in
// partition 0, but before 12:01 in partition 1. A rebuilt store that ended at those offsets would receive 12:01 after 12:05.
//
// So the rebuild also reads partition 1 up to 12:05, which is the greatest time that it has reached anywhere. Those
// extra records are its head start. The manifest records the offsets at which the rebuild has ended, and the app continues
// at its own offsets. It marks the records in between with [plan.Stamp.InHeadStart], and the rebuilt stores skip them.
// Extending the head start counts as a new cut, which all tasks must confirm again.
//
// Not every deploy allows that, see [deploy.Rebuild.AllowsHeadStart]. For example, an output stream would miss the results
// of the skipped records. Such a rebuild stops at the serving program's offsets, so the deploy waits until that program has
// caught up. See [deploy.Skew].
//
// The package is pure. Each process computes the next step from the committed offsets, so none of them has to lead.
package cut
