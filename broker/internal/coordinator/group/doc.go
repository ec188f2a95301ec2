// Package group is the consumer group coordinator. It implements the classic protocol (JoinGroup,
// SyncGroup, Heartbeat and LeaveGroup), the consumer protocol (KIP-848) and committed offsets, also
// in transactions. It follows Apache Kafka 4: KIP-62 (rebalance timeout), KIP-134 (initial delay),
// KIP-345 (static members), KIP-394 (member id required), KIP-559 (protocol in SyncGroup), KIP-211
// (expiry of offsets) and KIP-518 (states in ListGroups).
//
// A [Shard] holds the groups of one partition of `__consumer_offsets`. It gets requests with the
// current time, returns records, and answers through callbacks.
//
// States of a classic group:
//
//	Empty --join--> PreparingRebalance --all joined or timeout--> CompletingRebalance
//	  ^                ^      |                                        |
//	  |                |      | no members left                        | leader's sync is committed
//	  +----------------|------+                                        v
//	                   +-- join, leave, expiry ------------------- Stable
//
// A deleted group is Dead. Only Replay changes the durable state: the members of a generation,
// their assignment, and offsets. Waiting requests and deadlines are not durable. They start again
// when a shard is loaded.
//
// A group of the consumer protocol has an epoch, which increases when its members or their topics
// change, and a target assignment, which the coordinator computes for that epoch. Heartbeats lead
// each member towards its target assignment, and each member has its own epoch (reconcile). All of
// this is durable, and only Replay changes it. An event computes the future state in an edit.
package group
