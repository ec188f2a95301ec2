// Package client moves whole record batches between stream processors and any Kafka-compatible cluster.
//
//   - [Fetcher] fetches partitions from their leaders and puts whole batches into an [Inbox]. The goroutine that owns
//     the inbox decodes them into a reusable [Records] buffer.
//   - [Producer] builds batches and sends them in order, idempotently and optionally in transactions.
//   - [Writer] writes individual records from any number of goroutines, using kgo's producer.
//   - [Group] is a consumer group member that uses the classic protocol. The caller assigns the partitions.
//   - [Client] owns the connections, looks up metadata, and administers topics, groups and configurations.
//
// The package relies on franz-go's kgo for connections and request retries, and on kadm for most admin requests.
// docs/contributing/decisions/own-client.md explains why it doesn't use the rest of kgo. The batch format is
// implemented in package record.
//
// Each fetcher has its own connection and fetch session (KIP-227) with each broker. On a shared connection, active
// tasks would have to wait for an idle standby's long poll.
package client
