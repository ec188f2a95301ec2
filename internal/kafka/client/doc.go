// Package client moves whole record batches between stream processors and any Kafka-compatible cluster.
//
//   - [Fetcher] fetches partitions from their leaders and puts whole batches into an [Inbox]. The goroutine that owns the
//     inbox decodes them into memory that it reuses ([Records]).
//   - [Producer] builds batches and sends them in order, idempotently and, if needed, in transactions.
//   - [Writer] writes single records for any number of goroutines. It uses the producer of kgo.
//   - [Group] is a member of a consumer group of the classic protocol. The caller assigns the partitions.
//   - [Client] holds the connections, provides metadata and changes topics, groups and configurations.
//
// kgo provides connections and retries of single requests, kadm most of the administration. docs/contributing/decisions/own-client.md
// explains why the rest of kgo is not used. Package record contains the format of batches.
//
// Each fetcher has its own connections and a fetch session (KIP-227) with each broker. On a shared connection, tasks
// would have to wait behind the long poll of an idle standby.
package client
