// Package savepoint saves an app to a directory and restores it from there. See admin.Save and admin.Restore.
//
// # What is saved
//
// An app's entire state is in its cluster: the changelogs, the unread records in repartition and sink topics, the plan
// topic, and the committed offsets with their checkpoints. These are committed together, so copying them between two
// commits gives a consistent savepoint. The copy doesn't need the topology, and holds only a few batches in memory.
//
// # Passes
//
// A save repeats three steps, whether or not the app is running:
//
//  1. A survey reads the app's offsets, and then the ends of its topics.
//  2. Each volatile partition's file is extended up to that end. A topic is volatile if the app can make its records
//     disappear, by compaction or by deleting what it has processed.
//  3. The survey is repeated. If no app has advanced, the files and the earlier survey describe one moment.
//
// Suppose that the first pass copies a changelog up to offset 1,000. Meanwhile the app replaces the row at offset 900 with
// one at 1,050, and compaction removes the older one before the pass gets there. The file then lacks the row, but the
// app has committed, so there is a second pass, which begins at 1,000. Only a tombstone can disappear without a
// successor, so a file is started again if its last two passes have outlasted delete.retention.ms.
//
// When the passes stop getting shorter, the save pauses the app ([offline.Pause]), so that one can succeed. It copies the
// other topics after the app has resumed, up to the ends from the last survey. The reasons are in
// docs/contributing/decisions/savepoints.md.
//
// # Offsets
//
// A copied topic has different offsets, because it omits transaction markers and aborted, compacted or deleted
// records. The savepoint therefore stores each record's original offset. A restore translates the app's stored
// offsets in two passes. The first pass only collects them. The restore learns their new values while it writes the
// records, and the second pass substitutes those values.
//
// Turns (positions in the processing order) also contain input offsets, to break ties between records with the same
// time. They are embedded in rows, repartition topics and outputs, where a restore can't find them. So they stay
// unchanged, and each task adds a constant to its new offsets so that they sort after all the old ones
// ([checkpoint.Input.Shift]).
//
// If a mirroring tool has copied an input, the restore has to find the app's position in that copy. The savepoint
// stores fingerprints of the last processed records for this purpose. The restore searches for those records followed
// by all unread records, and refuses unless it finds exactly one match.
//
// A sink's target stores its position by topic ID, and may be ahead of the group's committed offset. Only the user's
// program can query the target. So each copied record that the target might already have carries its original
// position, which lets the sink skip duplicates ([checkpoint.WithFormer]). If the target upserts, these are the records
// before the sink's latest committed offset, which would otherwise replace newer rows.
//
// # Restoring on the same cluster
//
// On the same cluster, the inputs keep their offsets, and a restore replaces only the app's own topics. Those get new
// IDs, which invalidates all state directories. Entities aren't rewound, because their callers have already seen the
// outcomes. Neither is anything connected to an entity. A rewound part would repeat its commands and calls, or would
// miss records from an upstream part that wasn't rewound.
//
// # Interruptions
//
// A save writes the index file last. A directory without an index can be overwritten.
//
// A restore verifies the whole savepoint before its commit, and changes topics only afterwards. See operation.go. A second
// attempt replaces the app's own topics again. It never deletes any other topic, because other producers may have
// written to it. Instead, it checks the existing records against the savepoint and resumes after them.
//
// # Rejected designs
//
// Padding the new topics to preserve their offsets would mean writing one record for every record that the app has
// ever read.
package savepoint
