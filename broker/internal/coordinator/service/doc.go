// Package service runs the coordinators of groups and transactions on a broker.
//
// Packages group and txn decide, and package coordinator stores their decisions in a log. None of them
// knows partitions or other nodes. This package adds both. [Config] provides goroutines, timers and
// the network, so that the simulator runs the same code.
//
// # Leadership
//
// [Coordinators.RoleChanged] starts a shard when the broker becomes the leader of a partition of
// `__consumer_offsets` or `__transaction_state`, and drops it when the leadership ends. The shard appends
// to its partition like a producer with acks=all, and loads only records below the high watermark.
//
// # Markers
//
// When the end of a transaction is decided, each of its partitions needs a marker that says commit or
// abort. Until a partition has it, consumers of committed records cannot read past the transaction. The
// markers are written in rounds:
//
//  1. Group the remaining partitions by their current leader. Forget partitions that were deleted.
//  2. Append the markers that this broker can append itself, and send one WriteTxnMarkers request to
//     each other leader.
//  3. When all have answered, start another round after a pause if partitions remain. Otherwise tell the
//     shard, which stores that the transaction is complete.
//
// These rules hold:
//
//   - Only a decision that is committed gets markers. So all coordinators of a transaction write the
//     same kind.
//   - There is no limit of attempts. The work ends when it is complete, or when the broker stops leading
//     the partition of `__transaction_state` in the epoch in which it began.
//   - A marker carries that leader epoch. A partition that has seen a newer epoch of the coordinator or
//     the producer refuses it. A refused marker never counts as written. The coordinator keeps sending it
//     until the partition accepts it, or shows that the producer has no open transaction there.
//   - A marker in `__consumer_offsets` reaches the group's shard before the transaction coordinator
//     hears that it was written. So the offsets of a complete transaction are visible.
//
// The list of remaining partitions is not stored. A new coordinator writes all markers again, and a second
// marker has no effect. Storing the progress would save a few markers after a failover, and add
// writes to every transaction.
//
// # Locks
//
// A shard calls back while its lock is held, and a partition does the same. Each of them can need the other:
// a shard appends to a partition, and a partition that has written a marker completes a transaction. So a
// callback that needs the other side continues on another goroutine (Config.Go).
package service
