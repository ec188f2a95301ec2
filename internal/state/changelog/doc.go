// Package changelog keeps a store equal to its changelog topic. Apps use it for every store of every task.
//
// A store on local disk is lost with its machine, and it cannot take part in a Kafka transaction. So the changelog is
// the truth, and the store is a cache of it. Each write becomes a changelog record that sets or deletes one key, and
// the records are committed together with the output and the offsets of the task.
//
// # Invariants
//
//  1. The engine is never ahead of the committed changelog. It gets a write only after the commit.
//  2. The checkpoint of the engine is never ahead of its contents. It names a changelog by its id, and an offset. The
//     engine has the effect of all committed records before that offset, and perhaps of some later ones.
//  3. A record sets one key to its complete value. Applying it twice does no harm.
//
// Together they mean that a crash at any moment leaves a store that can be repaired by replaying the committed records
// after its checkpoint.
//
// # Writing
//
//	Put, Delete     an overlay in memory has the write, and the changelog gets a record
//	(the owner commits the changelog, the output and the offsets, or calls Abort)
//	Commit          the engine has the write, and queries see it
//	Checkpoint      the files of the engine have it, together with the changelog offset
//
// # Restoring
//
// The caller looks up the [Bounds] of the changelog, and [Open] compares them with the checkpoint. The replay begins at
// the checkpoint if that is safe. Otherwise Open clears the engine and the replay begins at the first record. Each
// [Reason] names one way in which a checkpoint can be misleading. For example, a process that was away for longer than
// delete.retention.ms may have missed a tombstone that compaction has removed since. Continuing at its checkpoint would
// bring a deleted key back. The caller also looks whether the changelog still has the record of [Store.Last], because a broker
// that was restored from a backup gives the same offsets to other records.
//
// The caller then fetches committed records, passes them to [Store.Restore] until the end, and calls [Store.Restored].
// The end must be the high watermark, looked up after the committed offsets of the task. The last stable offset is not
// enough: another producer's open transaction can hold it before records that the former owner has committed.
//
// A standby is a restore without an end. It calls [Store.Follow] for new records and [Store.Keep] from time to time.
// When the task moves to its process, [Store.Promote] gives the restore an end again.
//
// # The rejected design
//
// Kafka Streams before KIP-892 writes to RocksDB at once, and reads its own writes from there. After a crash the store
// may contain writes of an aborted transaction, and nothing tells which ones. So with exactly-once it deletes the store
// and restores all of it, which takes hours for large state. The overlay costs memory for the writes of one commit
// interval, and in return a crash costs only the replay since the last checkpoint.
//
// The package uses no clock and no network. The caller passes the time and the records.
package changelog
