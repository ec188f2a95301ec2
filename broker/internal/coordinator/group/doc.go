// Package group is the coordinator of consumer groups. It decides which consumers are members of a group, sees
// to it that they agree on the owner of each partition, and stores their offsets.
//
// Consumers start, stop and hang without notice. The coordinator cannot stop a consumer that it has given up,
// for example during a long garbage collection. Instead, it numbers the assignments and refuses commits with an
// outdated number. The classic protocol calls the number a generation, and the consumer protocol (KIP-848) an epoch.
//
// A [Shard] holds the groups of one partition of `__consumer_offsets`, and coordinator.Runtime drives it. It gets
// requests with the current time, returns records, and answers through callbacks. [Service] finds the shard of a
// request. Both follow Apache Kafka 4, including KIP-62 (rebalance timeout), KIP-134 (initial delay), KIP-211 (expiry of
// offsets), KIP-345 (static members), KIP-394 (member id required), KIP-518 and KIP-559.
//
// # The classic protocol
//
// One of the members, the leader, computes the assignment. The coordinator only collects and distributes:
//
//	Empty --join--> PreparingRebalance --all joined or timeout--> CompletingRebalance
//	  ^                ^      |                                        |
//	  |                |      | no members left                        | leader's sync is committed
//	  +----------------|------+                                        v
//	                   +-- join, leave, expiry ------------------- Stable
//
// A rebalance has four steps:
//
//  1. A member joins, leaves or misses its session timeout. The others learn from their next heartbeat that they
//     must join again.
//  2. The coordinator holds the JoinGroup requests until all members have sent one, or until the rebalance timeout.
//     It removes those that have not, except static members, and starts the next generation.
//  3. The leader gets the subscriptions of all members, and sends the assignment in its SyncGroup request.
//  4. The coordinator writes one record with the generation, the members and the assignment. When that is
//     committed, it answers the SyncGroup requests.
//
// Steps 1 to 3 write no record, unless the group becomes empty. A new coordinator continues with the last generation that
// was written, and members that were further ahead join again.
//
// # The consumer protocol
//
// The coordinator computes the assignment, and no member waits for the others to join. The epoch of the group
// increases when its members or their topics change, and the coordinator computes a target assignment for that
// epoch. Each heartbeat then moves one member a step towards its target (see reconcile): it gives up the partitions
// that it must lose, confirms that, gets the new epoch, and gets each new partition when the previous owner has
// released it. All of this is durable. An event computes the future state in an edit, which yields the records, and
// only Replay changes the group.
//
// A group can have members of both protocols during an upgrade. It is then a group of the consumer protocol, and the
// coordinator translates the requests of the classic members (consumer_classic.go).
//
// # Offsets
//
// An offset is a record whose key is the group and the partition. An offset in a transaction stays apart until the
// marker of the transaction arrives. Meanwhile a consumer that asks for stable offsets gets UNSTABLE_OFFSET_COMMIT and
// tries again. Otherwise the new owner of a partition would start at the old offset, and process records whose results
// are about to be committed (KIP-447).
//
// # Invariants
//
//   - A member gets a new assignment only after the record with it is committed, so the next coordinator knows it.
//   - In the consumer protocol, a partition has at most one owner. It gets the next one when the previous one has
//     released it or was removed.
//   - Of two commits for a partition, the later one in the log wins, even if its transaction ended first.
//   - Waiting requests and deadlines are not durable. A shard that was loaded gives each member a whole session timeout,
//     so a failover of the coordinator does not remove members. The exception is a static member of the consumer protocol
//     that has left for a restart: its session counts from its record.
//   - Each request gets exactly one response. A shard that is unloaded answers the waiting ones with NOT_COORDINATOR.
//
// # Rejected design
//
// Deadlines could be stored, so that a new coordinator removes a dead member on time. But then each heartbeat would be a
// replicated write, the clocks of two brokers would have to agree, and members would expire because they had no coordinator
// to talk to. We accept instead that a member that dies during a failover keeps its partitions for one more session.
package group
