// Package replica keeps the copies of a partition on several brokers identical.
//
// One replica of a partition is the leader. It accepts the records of producers, and the followers
// fetch them from it. Any broker can fail at any moment, and the controller then elects another
// leader. The problem is to make sure that the new leader has every record that a producer or a
// consumer was promised, and that the other replicas drop the records that it does not have.
//
// [Partition] makes the decisions. It is pure: it has no clock, log, lock or goroutine. [Replica]
// connects a Partition with its storage.Log. [Manager] creates and removes replicas as the metadata
// changes, and runs retention, compaction and verification in the background.
//
// # Invariants
//
// The in-sync replicas (ISR) are a set in the metadata log. The high watermark is the lowest offset
// up to which all of them have synced their logs. Records below it are committed: only those are
// acknowledged with acks=all, and only those are shown to consumers.
//
//  1. Every replica that the controller may elect has all committed records on its disk. These are
//     the ISR and the eligible leader replicas (KIP-966).
//  2. A leader epoch has one leader, and that leader only appends. So two logs that have a record
//     with the same offset and epoch have the same history up to that record.
//  3. A follower removes records only where its epochs differ from the leader's. It empties its log
//     only after the controller has removed it from the ISR.
//  4. Each replica compacts its own log, so the logs can differ below the high watermark. But a
//     consumer that reads any of them to the end gets the same last value for each key.
//
// With flush=interval and flush=os, a written record counts as synced, as in Apache Kafka. The first
// invariant then does not survive a power failure.
//
// # The path of a record
//
//	leader                                      follower
//	Replica.Append writes the batch and
//	parks the producer
//	ReadFollower answers the waiting fetch ---> Replica.Follow appends the same bytes
//	the group commit syncs the log              the group commit syncs the log
//	Partition.FollowerFetched <---------------- the next fetch asks for the new end
//	the high watermark passes the batch,
//	and the producer gets its answer
//
// There is no message for an acknowledgement. A follower syncs before it fetches again, so the
// offset of a fetch says how far its log is durable. The leader sends records before it has synced
// them itself, so both disks work at the same time.
//
// One fetcher copies all partitions that this broker follows from one leader, and one sync covers
// all partitions of a response. A request names only the partitions whose offset has changed, so
// idle partitions cost nothing. A partition that cannot be fetched pauses for up to a second without
// delaying others. handler/fetch_replica.go describes the messages.
//
// # Changing the ISR
//
// A follower that has been behind for replica.lag.time.max.ms must leave the ISR, or it would stop
// all producers. The leader cannot decide that alone, because the controller might elect the
// follower at the same moment. So the leader proposes the new set, and the controller commits it
// only if the partition has not changed in the meantime (isr.go: KIP-497, KIP-903).
//
// Until the leader knows the outcome, either set may be the real one. The high watermark therefore
// waits for the replicas of both. A follower may join when it has reached the high watermark and
// also the offset at which this leader began. The second condition matters after an election: the
// old leader may have committed more than the new one knows yet.
//
// While fewer than min.insync.replicas are in sync, the high watermark stands still. Replicas that
// leave the ISR during that time still have all committed records, and so stay eligible to lead. So
// do replicas that the controller removes, until the leader has confirmed the smaller ISR with a
// proposal. The controller thus knows which replicas were in sync when all of them have crashed.
//
// # After an election
//
// Suppose that A leads in epoch 1 and has offsets 0 to 9, of which B has copied 0 to 7. A fails. B
// leads in epoch 2 and writes other records at 8 and 9. When A returns, both logs have the same
// length, but not the same content.
//
// So each fetch also names the last epoch in the follower's log. A asks for offset 10 after epoch 1.
// B answers that epoch 1 ends at 8, and A truncates its log there (follow.go: KIP-101, KIP-595). By
// the first invariant, the removed records were never committed.
//
// # Replicas that cannot continue
//
// A replica whose log is damaged, or whose disk is full, fetches with offset -1. The leader then
// proposes to remove it at once. A leader in that state proposes an ISR without itself, and the
// controller elects another one (give_up.go). A damaged log is emptied and copied again only when
// the controller can no longer elect it, because until then it may be the last copy of a record.
//
// A follower also copies the log again if it was away for so long that the leader no longer has what
// it needs: the records after its end, or a tombstone or transaction marker (recopy.go).
//
// If the first invariant was broken, a follower may have to remove committed records. It keeps their
// bytes and raises an alert (committed.go).
//
// # Rejected designs
//
// Raft for each partition would commit with a majority, so one slow follower would delay nothing.
// But it needs three replicas to survive one failure where an ISR needs two, and an election for
// each of thousands of partitions when a broker fails. Kafka's clients and tools also expect an ISR.
//
// Kafka once truncated a follower to its high watermark after an election. That needs no epochs,
// but a follower learns the high watermark one round trip late. It can remove a committed record,
// be elected before it has fetched the record again, and lose it.
//
// A follower could fetch before its sync and report the synced offset separately. That would overlap
// the transfer of one response with the sync of the last, but gain little. Records that arrive
// during a sync go out in one larger response anyway, and a sync takes about as long as a round trip
// (docs/contributing/decisions/fsync-before-acknowledgement.md).
//
// # Locks
//
// Take them in this order:
//
//  1. Manager.applyMu allows one change of the metadata, or one close, at a time.
//  2. Replica.appendMu allows one writer of a log at a time, so that offsets and parked appends
//     have the same order. It is held while the log writes.
//  3. fetcher.mu guards the partitions of a fetcher, which calls FetchPoint of their replicas.
//  4. Replica.mu guards the Partition. It is not held during I/O.
//  5. Manager.mu, Deadlines.mu, alterer.mu and the lock of the Committer come last. No other lock
//     is taken while one of them is held.
//
// No lock is held during calls of sinks and waiters. They must not block, because they run on the
// goroutine of the group commit. Only a partition.Watcher is called with Replica.mu.
//
// A parked append or fetch has no timer and no goroutine. [Deadlines] has one queue and one timer
// for all of them. A replica is in the queue at most once, with the earliest deadline of its parked
// appends.
package replica
