// Package cut steers a rebuild to the exact point at which the serving program stands. That point is called the cut.
//
// # What a cut consists of
//
// For a count, the cut is just the serving program's committed input offsets. Windows also change without a record,
// though. Suppose that the serving program has emitted the hours until 12:00. A rebuild emits nothing, so if it closed
// the hour until 13:00, that result would be lost. If it left the hour until 12:00 open, the new program would repeat it.
//
// So each task commits the end of its last closed window, and the rebuild's version of that store is pinned to that
// time, see [plan.Bounds]. If the windows change to 30 minutes, the one until 12:30 stays open, even at 12:40.
//
// Pins are per partition. If the new program has other keys, and the serving program stopped with a window closed in only
// some partitions, that window is emitted only for the new keys in the remaining partitions.
//
// Rows with a time-to-live also disappear without a record, so their tables are pinned in the same way. See expiry.go.
//
// # Reaching a cut
//
// While records are in flight in the serving program, the rebuild only follows the offsets. Once the serving program
// is drained or has stopped for good, the rebuild takes these steps. Tasks confirm each of them with a [checkpoint.Step].
// Records that are still in flight then end up in the rebuilt stores, so the app must not apply them again; see [plan.InFlight].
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
// # Choosing the cut
//
// A program that doesn't need order reads its partitions at different speeds. Suppose that it stops after 12:05 in
// partition 0, but before 12:01 in partition 1. A rebuilt store that ended at those offsets would receive 12:01 after 12:05.
//
// So once the serving program has drained, its successor asks a [Chooser] for targets. Here, the target for partition 1 is
// the offset after its last record up to 12:05. The serving program reads that far and drains again, and the rebuild
// follows its commits as usual. The second drain may need further input, so the successor repeats the choice until no
// partition lags. Targets are offsets because the two programs may assign event times differently. A record that waits
// in a sorter lags just like an unread one, so a target is reached only once the records before it are processed.
//
// If the serving program is gone or stuck, the cut stays where it is. See [Chooser.FindBacklog]. The exception is a
// table that the rebuild only looks up. The app won't adopt that table, so the rebuild reads up to its targets alone.
//
// The package is pure. Each process computes the next step from the committed offsets, so none of them has to lead.
package cut
