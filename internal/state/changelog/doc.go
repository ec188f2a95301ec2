// Package changelog keeps a state store in sync with its changelog topic. Apps use it for every store in every task.
//
// A store on local disk is lost with its machine, and can't take part in a Kafka transaction. So the changelog is the
// source of truth, and the store is only a cache. Each write becomes a changelog record that sets or deletes one key.
// These records are committed together with the task's output and offsets.
//
// # Invariants
//
//  1. The storage engine is never ahead of the committed changelog. Writes reach the engine only after they commit.
//  2. The engine's checkpoint is never ahead of its contents. A checkpoint consists of a changelog ID and an offset.
//     The engine reflects every committed record before that offset, and possibly some later ones.
//  3. Each record holds a key's complete value, so applying a record twice is harmless.
//
// As a result, a store can recover from a crash at any moment by replaying the committed records after its checkpoint.
//
// # Writing
//
//	Put, Delete     buffer the write in an in-memory overlay, and append a changelog record
//	(the owner commits the changelog, the output and the offsets, or calls Abort)
//	Commit          applies the write to the engine, where queries can see it
//	Checkpoint      persists the write to disk, together with the changelog offset
//
// # Restoring
//
// The caller looks up the changelog's [Bounds], and [Open] compares them with the checkpoint. If it is safe to do so,
// the replay starts at the checkpoint. Otherwise Open clears the engine, and the replay starts at the first record.
// The [Reason] constants list the ways in which a checkpoint can be unsafe. For example, a process that was down for
// longer than delete.retention.ms may have missed a tombstone that compaction has since removed. Resuming from its
// checkpoint would resurrect the deleted key. The same deadline can pass during the restore, see [Store.CheckAge].
//
// The caller must also check that the changelog still contains the record identified by [Store.Last], because a
// broker restored from a backup reuses offsets for different records.
//
// The caller then passes committed records to [Store.Restore] until it reaches the end, and calls [Store.Restored].
// The end must be the high watermark, and must be fetched after the task's committed offsets. The last stable offset
// isn't enough: another producer's open transaction can hold it below records that the task's previous owner
// committed.
//
// A long restore calls [Store.Keep] periodically, so that it can resume after a crash.
//
// A standby is a restore that never finishes. It calls [Store.Follow] for new records.
// When the task moves to the standby's process, [Store.Promote] turns it back into an ordinary restore.
//
// # Why not write directly to the engine?
//
// Before KIP-892, Kafka Streams writes straight to RocksDB. After a crash, the store may contain writes from an
// aborted transaction, with no way to identify them. In exactly-once mode, Kafka Streams must therefore wipe the
// store and restore it from scratch, which takes hours for large state. Our overlay holds one commit interval's
// writes in memory. In return, recovering from a crash only requires replaying the records since the last checkpoint.
//
// This package doesn't use the clock or the network. The caller supplies the time and the records.
package changelog
