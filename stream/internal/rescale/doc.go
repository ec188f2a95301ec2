// Package rescale gives a stopped app more partitions, and moves its state there. See admin.Rescale.
//
// # The problem
//
// The task of a key is its hash modulo the number of partitions. With another number, most keys have another task, and all that the
// old task knew about them has to follow: rows, timers, waiting records, and records that it has not read yet. Much of what a
// task knows belongs to no key, though. It has a watermark, so it has emitted the windows before that and no others. It counts its
// commits, it numbers its waiting records, and it has sorted its input up to some place. Two tasks never agree on these.
//
// # Tasks are split, and never merged
//
// So the new number must be a multiple of the old one. Then each new task has exactly one parent, because h%12%4 is h%4:
//
//	before     task 1
//	after      task 1     task 5     task 9       the family of task 1
//
// A new task is a copy of its parent that has forgotten the keys of the others. That is a state which a task with only these keys
// could have reached by itself, so operators need no code for a rescale. They only declare to which key a row belongs
// ([plan.RowOwner]). A store without that declaration is refused. The invariants are:
//
//  1. Each row of a key is in exactly one task of the family, the one that gets the key from now on. Rows that belong to no key, such
//     as the row of an event clock or the next sequence number, are in all of them. So no window is emitted twice, and no number repeats.
//  2. Each task of the family continues with the metadata of the parent's last commit: its event time, the watermark of its
//     writers, and its number of commits, by which operators recognize the rows of an incomplete commit. The keys of partial
//     aggregates are in the repartition topics, and no task keeps any beyond a commit.
//  3. Each record that the parent had not processed is processed by exactly one task of the family, with the stamp that it would have had,
//     and before the later records of its key.
//  4. The watermarks that a parent has committed are also true of its family, whose tasks begin with the same ones.
//  5. All sources of a sub-topology with stores are split together, or none is. So joined topics stay co-partitioned. The two sides of a
//     foreign-key join are independent, because each has its stores by the key of its own topics.
//
// # Changelogs
//
// A changelog gets more partitions. The records of each parent are copied in their order to the tasks that take them over, deletions
// included, so nothing has to fit into memory. Then the parent gets a tombstone for each row that has left. The topic keeps its
// id and only grows at its ends. State directories and former standbys are therefore not stale but merely behind, and catch up as after
// any stop, even those of a process that returns much later.
//
// # Repartition topics
//
// The records that are not processed are copied to the end of the partition of their key, and watermark records to the whole family. The
// tasks continue there. An ordered task has processed some records behind its offset, and these are left out. Draining the topics
// instead would be wrong: their records may wait for a table whose input is not read yet.
//
// # Input topics
//
// Unread records from before the added partitions are in the parent, and the app cannot write to its inputs. So the rescale only finds
// the last record of each new task there, and records the range ([checkpoint.Split]). The new task reads that range before its own partition,
// the parent skips what has moved, and waits for a position take that into account. Producers can continue all the time. This needs keys
// in the partitions of Kafka's hash. Where a store depends on that, the rescale checks all rows and all unread records first.
//
// The new partition can be behind the inherited records in time. So the new task raises its stamps to theirs, or a sorted repartition
// would swap the records of a key. A later rescale passes that bound on to the whole family ([checkpoint.Split.LeastStamp]).
//
// A record of a metrics rollup has the samples of many series, and its rows have the state of many. So each task of the family gets all rows
// and all unread records, and the operator forgets what is not its own ([plan.Routing.SharesInput]).
//
// The topics of sinks stay as they are, so the positions in their targets stay valid. Dead letters name their task by its number, so
// the rescale refuses while any wait for a task with stores.
//
// # Entities
//
// An entity's commands are an input topic, and its states, outcomes and pending messages are changelogs. Only its events are
// special, because they are never copied. The rescale records their split offsets in the entity's catalog instead, and
// readers follow that [checkpoint.Lineage].
//
// # Interruptions
//
// The first step sets a flag in the manifest, which keeps the app from starting, and the last one clears it. The plan topic has the
// progress: the steps that are done, and the offsets from before the first copy. Each step can be repeated, and those that
// read a changelog continue where they were. A step begins only when the one before it is recorded. That matters most for the tombstones, after which compaction can remove what
// a copy would read. All records are written in transactions with one id, so a second rescale fences the first. Without
// transactions, the user has to run only one at a time.
//
// # Rejected designs
//
// Any number of partitions, as in Flink, needs a state for a task that has keys of several others. If one of them has closed a window and
// another has not, no watermark is right for both. New topics with another name would leave the old ones intact, but every process would
// restore all of its state, and names would depend on the history of the app.
package rescale
