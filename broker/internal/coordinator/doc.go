// Package coordinator keeps the state of a coordinator in a replicated log, so that another broker
// can continue where a failed one stopped.
//
// A coordinator answers questions such as "which offset has group billing committed?". Its answers
// must survive the loss of its broker. So the groups, and likewise the transactional ids, are divided
// among the partitions of an internal topic, and the leader of a partition is the coordinator of all
// that belongs to it. The state of one partition is a [Shard]. Coordinators need no election and no
// replication of their own: they use those of the partition.
//
// This package knows neither groups nor transactions. Packages group and txn implement the two kinds
// of shard, and package service connects them with the partitions of a broker.
//
// # The way of an event
//
// An event is a request or a deadline. For a consumer that commits offset 42:
//
//  1. [Runtime.Do] takes the lock of the shard and runs the event. The event checks the request. It
//     does not store the offset, but returns a [Result]: a record with the offset, and a function
//     Done that answers the consumer.
//  2. The runtime passes the record to Shard.Replay, which stores the offset in memory.
//  3. The runtime appends the record to the [Log], and releases the lock without waiting for the log.
//     The next event sees offset 42.
//  4. The log reports that all in-sync replicas have the record. The runtime takes the lock again and
//     calls Done. Done can return another result, which continues at step 2.
//
// So many events can wait for one sync and one round of replication. A shard has no goroutine, clock
// or file. It gets the time as an argument and names its next deadline, which lets scripts and the
// simulator run it.
//
// # Invariants
//
//   - Records are the only way to make state durable. Replay applies them in step 2 and also when a
//     partition is loaded, so the state after a failover comes from the same code as the state before.
//   - Done functions run in the order of their events. A result without records waits for the earlier
//     ones too. An answer that is sent from Done therefore never reveals a record that can still be lost.
//   - A shard serves requests only after it has replayed the log up to the end that the log had when the
//     leadership began. The high watermark would not be enough: that of a new leader can be behind
//     records that the old leader has acknowledged. Until then, Do returns [ErrLoading].
//   - A shard whose append has failed is never used again. Its memory contains a record that may or may
//     not be in the log. Nothing more is appended for it, so the log has no gap. The results that depend on the
//     record fail too, and the runtime loads a new shard.
//
// # A coordinator that was replaced
//
// A broker that was suspended for a minute still believes that it leads. Its writes do no harm, because
// they cannot be committed. But it can answer from old state without writing, and some answers end a
// client for good, such as "you are fenced". An event marks such an answer with Result.Certain. Unless the
// broker has heard from the controller recently and has not asked it for a change (Log.Current), the runtime then
// appends a record without effect, and the answer waits until that is committed.
//
// # Records in transactions
//
// A [TransactionalShard] also has records that count only when a marker commits their transaction. The
// transaction coordinator writes that marker directly to the partition, not through the runtime. So the
// shard learns of it from [Runtime.CompleteTransaction], or from the log when it is loaded. For these
// records steps 2 and 3 are swapped: the partition may refuse a fenced producer, and that ordinary case
// must not cost the shard.
//
// # Rejected designs
//
// Applying a record only when it is committed would never leave the memory ahead of the log. But each event
// would then have to wait for the previous one, or decide on state that is known to be outdated. A shard would
// handle one event for each round of replication.
//
// Kafka's CoordinatorRuntime, which this package follows otherwise, keeps versions of its maps and
// rolls them back after a failed append. That avoids the load, but every collection of every shard has
// to support versions. Appends fail when the leadership ends, which drops the shard anyway, or when too few
// replicas are in sync or the disk fails, and then the shard cannot work. Loading again is slower in these
// cases, and lets shards use plain maps.
package coordinator
