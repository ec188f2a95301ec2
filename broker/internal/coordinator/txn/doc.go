// Package txn implements the transaction coordinator (KIP-98, KIP-360, KIP-890).
//
// A producer writes to several partitions on several brokers, and consumers must see either all of those records or
// none, even if the producer or a broker fails along the way. The solution is a two-phase commit, whose outcome is
// decided by a single record in `__transaction_state`. The record is keyed by transactional ID, and holds the
// producer ID and epoch, the transaction's state and its partitions. Record formats and error codes match Kafka's.
//
// A [Shard] makes the decisions for one partition of that topic, and is driven by coordinator.Runtime. [Service]
// routes each request to its shard.
//
// # Life of a transaction
//
//	Empty, CompleteCommit or CompleteAbort
//	  | the first partition is added
//	Ongoing
//	  | EndTxn                      | EndTxn, the timeout, or a new producer with the same ID
//	PrepareCommit                 PrepareAbort
//	  | all markers are written     | all markers are written
//	CompleteCommit                CompleteAbort
//
// Each transition writes one record, and adding partitions may write more (listing.go). EndTxn is acknowledged as
// soon as the Prepare record is committed. The shard then calls Config.Prepared, which writes a marker to each
// partition and calls [Shard.Complete].
//
// # Invariants
//
//   - The coordinator learns about a partition before the transaction writes to it, because the partition's leader
//     checks with the coordinator before appending the first batch. Otherwise the partition would never receive a
//     marker, and its consumers would wait forever.
//   - A committed Prepare record is final: no request or timeout can change the outcome. A newly loaded shard calls
//     Config.Prepared again, so every decided transaction eventually completes.
//   - A transactional ID has at most one transaction at a time. While markers are being written, the producer's
//     requests fail with CONCURRENT_TRANSACTIONS. Service retries them briefly before passing that error to the
//     client.
//   - Only the producer with the latest epoch can change anything. InitProducerID bumps the epoch, which fences any
//     earlier producer that is still running.
//   - An abort that the producer didn't request also bumps the epoch. The markers carry the new epoch to the
//     partitions, which then reject the rest of the aborted transaction. The highest epoch is reserved for markers
//     and is never given to a producer. A producer that runs out of epochs is given a new producer ID.
//   - A response is only sent once the records it depends on are committed, and only if this broker is still the
//     coordinator (see say). DescribeTransactions and ListTransactions are exempt.
//
// # Protocol versions
//
// In V1, clients add partitions themselves and keep the same epoch across transactions. A delayed Produce request can
// therefore arrive during the next transaction and become part of it. In V2 (KIP-890), brokers add partitions as
// records arrive, and every EndTxn bumps the epoch, so a late request is rejected. The price is that a retried EndTxn
// carries the previous epoch, and the coordinator has to recognize it.
//
// # Rejected design
//
// EndTxn could wait until all markers are written. The producer would then know that its records are visible, and
// would never see CONCURRENT_TRANSACTIONS. But every commit would take two more rounds of replication, and a single
// leaderless partition would block a commit whose outcome is already certain. Responding early lets the markers be
// written while the producer prepares its next transaction.
package txn
