// Package group implements the consumer group coordinator. It tracks each group's members, makes sure that they agree
// on who owns each partition, and stores their committed offsets.
//
// Consumers start, stop and hang without notice. A consumer that timed out, perhaps during a long garbage collection,
// may still be running, and the coordinator can't stop it. Instead, the coordinator numbers the assignments and
// rejects commits that carry an outdated number. This number is called a generation in the classic protocol, and an
// epoch in the consumer protocol (KIP-848).
//
// A [Shard] holds the groups in one partition of `__consumer_offsets`, and is driven by coordinator.Runtime. Its
// methods take a request and the current time, return records, and respond through callbacks. [Service] routes each
// request to its shard. Both follow Apache Kafka 4, including KIP-62 (rebalance timeout), KIP-134 (initial delay),
// KIP-211 (offset expiry), KIP-345 (static members), KIP-394 (member ID required), KIP-518 and KIP-559.
//
// # The classic protocol
//
// One member, the leader, computes the assignment. The coordinator only collects subscriptions and distributes the
// result:
//
//	Empty --join--> PreparingRebalance --all joined or timeout--> CompletingRebalance
//	  ^                ^      |                                        |
//	  |                |      | no members left                        | leader's sync is committed
//	  +----------------|------+                                        v
//	                   +-- join, leave, expiry ------------------- Stable
//
// A rebalance has four steps:
//
//  1. A member joins, leaves or times out. The other members learn from their next heartbeat that they must rejoin.
//  2. The coordinator holds the JoinGroup requests until every member has sent one, or the rebalance timeout
//     expires. It removes the dynamic members that didn't rejoin, and starts the next generation.
//  3. The leader receives all subscriptions, and sends the assignment in its SyncGroup request.
//  4. The coordinator writes the generation, members and assignment in one record. Once the record is committed, it
//     responds to the SyncGroup requests.
//
// Steps 1 to 3 write nothing unless a member leaves or the group becomes empty. After a failover, the new coordinator resumes from the
// last stored generation, and members of a later generation rejoin.
//
// # The consumer protocol
//
// The coordinator computes the assignment, and members don't wait for each other to join. Whenever the members or
// their topics change, the group epoch increases and the coordinator computes a new target assignment. Each heartbeat
// then moves its sender one step toward the target (see reconcile). The member first revokes the partitions that it
// is losing. Once it confirms this, it advances to the new epoch, and receives each new partition as soon as the
// previous owner has released it.
//
// Every step is durable. An event works out its changes in an edit, which produces records, and the group only
// changes when Replay applies those records.
//
// During an upgrade, a group can contain members of both protocols. It is then a consumer-protocol group, and the
// coordinator translates the classic members' requests (consumer_classic.go).
//
// # Offsets
//
// A committed offset is stored as a record keyed by group and partition. An offset committed in a transaction is
// pending until the transaction's marker arrives. Meanwhile, a consumer that asks for stable offsets receives
// UNSTABLE_OFFSET_COMMIT and retries. Otherwise a partition's new owner would start at the old offset, and reprocess
// records whose results are about to be committed (KIP-447).
//
// # Invariants
//
//   - An assignment is only sent to a member after its record is committed, so the next coordinator will know about
//     it.
//   - A member that has left, and a group or an offset that was deleted, stay gone on every later coordinator. A stale
//     coordinator never confirms such a request, even if it finds nothing to remove.
//   - In the consumer protocol, a partition has at most one owner. It is only handed over once the previous owner has
//     released it or has been removed.
//   - When a partition's offset is committed twice, the commit that is later in the log wins, even if its transaction
//     ended first.
//   - Waiting requests and deadlines are not durable. A newly loaded shard gives each member a full session timeout,
//     so a coordinator failover doesn't evict members. The exception is a static consumer-protocol member that has
//     left to restart, whose session counts from when it left.
//   - Each request receives exactly one response. When a shard is unloaded, its waiting requests fail with
//     NOT_COORDINATOR.
//
// # Rejected design
//
// Storing deadlines would let a new coordinator remove a dead member on time. But every heartbeat would become a
// replicated write, the brokers' clocks would have to agree, and members would expire merely because they had no
// coordinator to talk to. Instead, we accept that a member that dies during a failover keeps its partitions for one
// more session timeout.
package group
