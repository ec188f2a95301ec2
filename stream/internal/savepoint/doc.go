// Package savepoint writes a stopped app to a directory, and starts it from there. See admin.Save and admin.Restore.
//
// # What an app is
//
// All that a stopped app knows is in its cluster: changelogs, the unread ends of its repartition topics and of the topics of its sinks, the
// plan topic, and its committed offsets, whose metadata has event time and the state of the sorters. They were committed together, so
// copying them while no process runs gives a consistent savepoint. It needs no topology, and never holds more than a few batches.
//
// # Offsets
//
// A copy of a topic has other offsets, because it lacks the markers of transactions and what was aborted, compacted or deleted. So the
// file of a topic has each record with its former offset. A restore first asks which offsets the app has stored anywhere, by
// translating them with a function that only notes them. While it writes the records, it learns the new value of each, and then it translates again.
//
// Turns also contain the offsets of inputs, to order records with the same time. They are in rows, in repartition topics and in the outputs
// that other apps read, and cannot be found there. So they stay, and the task adds a number to its new offsets that puts them behind all
// former ones ([checkpoint.Input.Shift]).
//
// A mirror has written its copy itself. The savepoint therefore has fingerprints of the last processed records. The restore looks for them,
// followed by all unread records, and refuses unless it finds them exactly once.
//
// The target of a sink keeps its position under the id of a topic, and may be ahead of the offset in the group. Only the program can ask it.
// So the copies of the records that it may have carry their former place, and the writer leaves out those that it has ([checkpoint.WithFormer]).
//
// # The same cluster
//
// There, the inputs keep their offsets, and a restore only replaces the app's own topics. They get new ids, so no state directory is taken
// for valid. Entities are not rewound, because callers have been told what they decided. Neither is anything that is connected with them:
// a part that went back would send its commands and calls again, and one behind a part that did not would miss records.
//
// # Interruptions
//
// The index is the last file of a savepoint, and without it the directory can be written again. The first step of a restore is a
// [plantopic.Mark] that keeps the app from starting, and the last one clears it. A second attempt replaces the app's own topics again. It
// never deletes another topic, because others may have written to it since: it compares what is there with the savepoint, and continues behind it.
//
// # Rejected designs
//
// A savepoint of a running app would have to read each changelog as of one commit, but compaction removes those records. Padding the new
// topics so that all offsets stay the same would write a record for each one that the app has ever read.
package savepoint
