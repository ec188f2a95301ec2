// Package service runs a broker's group and transaction coordinators.
//
// Packages group and txn make the decisions, and package coordinator stores them in a log. This package connects all
// three to the broker's partitions and to other nodes. Goroutines, timers and the network are injected through
// [Config], so the simulator can run the same code.
//
// # Leadership
//
// [Coordinators.RoleChanged] starts a shard when the broker becomes the leader of a `__consumer_offsets` or
// `__transaction_state` partition, and drops the shard when leadership is lost. The shard appends to its partition
// like a producer with acks=all, and only loads records below the high watermark.
//
// # Markers
//
// Once a transaction's outcome is decided, a commit or abort marker must be written to each of its partitions. Until
// then, read-committed consumers can't read past the transaction. Markers are written in rounds:
//
//  1. Group the remaining partitions by current leader, dropping any that were deleted.
//  2. Append markers to the partitions that this broker leads, and send one WriteTxnMarkers request to each other
//     leader.
//  3. Wait for all responses. If partitions remain, pause and start another round. Otherwise notify the shard, which
//     records that the transaction is complete.
//
// These rules hold:
//
//   - Markers are only written after the decision is committed to the log, so successive coordinators never disagree
//     on the outcome.
//   - Retries are unlimited. They only stop early if the broker's leader epoch for the `__transaction_state`
//     partition ends.
//   - A marker carries that leader epoch. A partition rejects the marker if it has seen a newer coordinator epoch or
//     producer epoch. A rejected marker never counts as written: the coordinator resends it until the partition
//     accepts it, or reports that the producer has no open transaction there.
//   - A marker in `__consumer_offsets` is passed to the group's shard before it is acknowledged. A completed
//     transaction's offsets are therefore always visible.
//
// The list of remaining partitions is not stored. A new coordinator simply writes all markers again, since duplicates
// have no effect. Storing progress would save a few markers after a failover, at the cost of extra writes in every
// transaction.
//
// # Locks
//
// Shards and partitions both invoke callbacks with their lock held, and each calls into the other: a shard appends to
// a partition, and a partition completes a transaction after writing a marker. To avoid deadlock, a callback that
// needs the other lock continues on a new goroutine (Config.Go).
package service
