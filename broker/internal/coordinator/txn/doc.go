// Package txn is the transaction coordinator (KIP-98, KIP-360, KIP-890). For each transactional id
// in a partition of `__transaction_state`, it stores the producer, the partitions of the open
// transaction and how the transaction ends. Records and error codes are Kafka's.
//
// A [Shard] makes the decisions, and coordinator.Runtime drives it. To end a transaction, the shard
// first writes a record with the decision. Then it calls Config.Prepared, which writes the markers
// to the partitions and calls Shard.Complete. A shard that was loaded calls Prepared again for
// these transactions, so every decided end is completed.
//
// There are two protocols. In the first one, clients add partitions themselves and keep their epoch
// between transactions. In the second one (KIP-890, transaction version 2), brokers add partitions
// when records arrive, and each end increases the epoch, so that a late request cannot belong to
// another transaction.
package txn
