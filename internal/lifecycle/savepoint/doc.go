// Package savepoint saves a stopped app to a directory and restores it from there. See admin.Save and admin.Restore.
//
// # What is saved
//
// A stopped app's entire state is in its cluster: the changelogs, the unread records in repartition and sink topics,
// the plan topic, and the committed offsets with their checkpoints. These were committed together, so copying them
// while no process is running gives a consistent savepoint. The copy doesn't need the topology, and holds only a few
// batches in memory.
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
// position, which lets the sink skip duplicates ([checkpoint.WithFormer]).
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
// Saving a running app would require reading each changelog as of one commit, but compaction removes those records.
// Padding the new topics to preserve their offsets would mean writing one record for every record that the app has
// ever read.
package savepoint
