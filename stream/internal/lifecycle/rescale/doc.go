// Package rescale gives an app more partitions and redistributes its state. [Run] rescales a stopped app in place, and a
// [Candidate] rescales a running app by a deploy. The two differ only in how they split the changelogs.
//
// # The problem
//
// A key's task is its hash modulo the partition count. If the count changes, most keys move to a different task, and
// their rows, timers, waiting records and unread records must move with them. But much of a task's state belongs to
// no key. Its watermark determines which windows it has emitted. It counts its commits, numbers its waiting records,
// and has sorted its input up to some point. No two tasks agree on these values, so their states can't be merged.
//
// # Tasks are split, never merged
//
// The new count must therefore be a multiple of the old one. Each new task then has exactly one parent, because
// h%12%4 equals h%4. A parent and the tasks split from it are called a family:
//
//	before     task 1
//	after      task 1     task 5     task 9       the family of task 1
//
// A new task is a copy of its parent without its siblings' keys. A task that had only ever seen its own keys could
// have reached the same state, so operators need no rescaling code. They only declare which key each row belongs to
// ([plan.RowOwner]). A store without that declaration is refused. The invariants are:
//
//   - Each keyed row is in exactly one of the family's tasks: the key's new owner. Unkeyed rows, such as an event
//     clock or the next sequence number, are in all of them. So no window is emitted twice, and no number is reused.
//   - Each task in the family resumes from the parent's last checkpoint. That includes the event time, the upstream
//     watermark, and the commit count, which operators use to recognize rows from an incomplete commit. Partial
//     aggregates live in repartition topics, and no task keeps any across a commit.
//   - Each record that the parent hadn't processed is processed by exactly one task in the family. It keeps the stamp
//     that it would have had, and precedes its key's later records.
//   - Watermarks that a parent has committed remain valid, because its whole family starts from them.
//   - A stateful sub-topology's sources are all split together or not at all, so joined topics stay co-partitioned.
//     The two sides of a foreign-key join are independent, because each side's stores are partitioned like its own
//     topics.
//
// # Changelogs of a stopped app
//
// Partitions are added to each changelog. Each parent's records, including deletions, are streamed in order to their
// new owners, so nothing has to fit in memory. The parent then receives a tombstone for each row that has moved. The
// topic keeps its ID and is only appended to. Existing state directories and standbys therefore stay valid and catch
// up as usual, even if their process returns much later.
//
// # Changelogs of a running app
//
// Each changelog is copied to a new topic that has the new partition count. The app's processes don't notice that. The
// new processes share the copying (copier.go), and restore their future tasks from the copies. A program's identity
// includes the names of its changelogs, so they count as another version of the app, and take over as in any deploy:
//
//	Drain    the old processes finish the records in flight, as far as they can
//	Hold     [Candidate.Verify] repeats the checks, and waits until the copies are complete
//	commit   the manifest names the copies and the new partition counts
//	Finish   [Resume] adds partitions to the sources, and moves their unread records and offsets
//
// Until the commit, nothing that the app uses has changed. None of these steps reads the whole state.
//
// # Repartition topics
//
// Each unprocessed record is appended to its key's new partition, and watermark records are copied to the whole
// family. The tasks resume at the copies. An ordered task may have processed some records beyond its committed
// offset, and those aren't copied. Draining the topics instead would be wrong, because their records may be waiting
// for a table whose input hasn't been read yet.
//
// # Input topics
//
// Unread records that predate the new partitions are in the parent partition, and the app can't write to its inputs
// to move them. Instead, the rescale finds each new task's last record in the parent and stores that range
// ([checkpoint.Split]). The new task reads the range before its own partition, and the parent skips the keys that
// have moved. Queries that wait for a position account for the split. Producers can keep writing throughout. All of
// this requires Kafka's default partitioner. If a store depends on that, the rescale first checks every row and every
// unread record.
//
// The new partition's time can be earlier than that of the inherited records. A sorted repartition would then reorder
// a key's records, so the new task raises its stamps to at least the inherited ones. A later rescale passes that
// bound on to the whole family ([checkpoint.Split.LeastStamp]).
//
// In a metrics rollup, each record and each row covers many series. Every task in the family therefore receives all
// rows and all unread records, and the operator discards the series that it doesn't own ([plan.Routing.SharesInput]).
//
// Sink topics are left unchanged, so the positions stored in their targets stay valid. Dead letters identify their
// task by number, so the rescale is refused while any are waiting for a stateful task.
//
// # Entities
//
// An entity's commands are an input topic, and its states, outcomes and pending messages are changelogs. Only its
// events are special, because they are never copied. The rescale records their split offsets in the entity's catalog
// instead, and readers follow that [checkpoint.Lineage].
//
// # Interruptions
//
// A rescale commits the new partition counts before it changes any of the app's topics, see package offline. The operation
// records the completed steps and the end offsets from before the first copy. An interrupted step is repeated from
// its beginning. A step begins only after the previous one has been recorded. That
// matters most for the tombstones: once they are written, compaction may remove the rows that a repeated copy would
// need.
//
// # Rejected designs
//
// Allowing any partition count, as Flink does, would give one task keys from several parents. If one parent has
// closed a window and another hasn't, no watermark is right for both.
//
// docs/contributing/decisions/rescale.md explains why there are two ways to split a changelog.
package rescale
