// Package gokastream provides optional integrations for programs that use github.com/lovoo/goka. Such programs
// already run unchanged on Leat's broker, as they do on Apache Kafka. In addition:
//
//   - [StorageBuilder] keeps goka's tables in Leat's stores.
//   - [Hasher] partitions keys the same way as Leat and Kafka's Java client.
//   - [Guest] runs a goka.GroupGraph inside an App, using the App's connection settings and stores.
//
// A guest is still a goka processor. It has its own consumer group and connections, and only guarantees at-least-once
// processing.
package gokastream
