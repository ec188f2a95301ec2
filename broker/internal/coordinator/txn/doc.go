// Package txn is the transaction coordinator (KIP-98, KIP-360, KIP-890).
//
// A producer writes to several partitions on several brokers, and consumers must see all of these records
// or none. Any of the brokers can fail meanwhile, and so can the producer. The solution is a two-phase commit
// in which one record decides: the record of the transactional id in `__transaction_state`. It has the producer
// id, its epoch, the state of the transaction and its partitions. Records and error codes are Kafka's.
//
// A [Shard] makes the decisions for one partition of that topic, and coordinator.Runtime drives it. [Service]
// finds the shard of a request.
//
// # The life of a transaction
//
//	Empty, CompleteCommit or CompleteAbort
//	  | the first partition is added
//	Ongoing
//	  | EndTxn                      | EndTxn, the timeout, or a new producer with the same id
//	PrepareCommit                 PrepareAbort
//	  | all markers are written     | all markers are written
//	CompleteCommit                CompleteAbort
//
// Each step writes one record, and further partitions may need more (listing.go). The producer gets the answer
// to EndTxn as soon as the Prepare record is committed. The shard then calls Config.Prepared, which writes a marker
// to each partition and calls [Shard.Complete].
//
// # Invariants
//
//   - The coordinator knows every partition of a transaction before that partition has a record of it.
//     A leader asks before it appends the first one. Otherwise the partition would never get a marker, and
//     its consumers would wait for ever.
//   - A committed Prepare record is final. No request and no timeout changes the decision, and a shard that
//     was loaded calls Config.Prepared again. So every decided transaction is completed.
//   - A transactional id has one transaction at a time. While markers are being written, requests of the
//     producer get CONCURRENT_TRANSACTIONS. Service lets them wait for a moment before it tells the client.
//   - Only the producer with the newest epoch can change anything. InitProducerID increases the epoch,
//     which fences an earlier producer that is still running.
//   - An abort that the producer did not ask for also increases the epoch. Its markers carry the new epoch to the
//     partitions, which then refuse the rest of the aborted transaction. The highest epoch is reserved for
//     markers, and no answer contains it. A producer that has used up the others gets a new producer id.
//   - An answer is sent when the records that it depends on are committed, and only by a broker that is
//     still the coordinator (see say). DescribeTransactions and ListTransactions do not wait.
//
// # Two protocols
//
// In the first protocol, clients add partitions themselves and keep their epoch between transactions. A Produce
// request that was delayed in the network can then arrive during the next transaction, and become part of it. In
// the second one (KIP-890, transaction version 2), brokers add partitions when records arrive, and each
// end increases the epoch. A late request then has an old epoch and is refused. In return, the coordinator has
// to recognize the retry of an EndTxn by the previous epoch.
//
// # Rejected design
//
// EndTxn could be answered when all markers are written. The producer would then know that its records are
// visible, and would never see CONCURRENT_TRANSACTIONS. But every commit would wait for two more rounds of
// replication, and one partition without a leader would block it although the result is certain. With the early
// answer, the markers are written while the producer prepares its next transaction.
package txn
