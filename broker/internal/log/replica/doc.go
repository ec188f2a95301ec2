// Package replica keeps a partition's copies on different brokers identical.
//
// One replica is the leader. It accepts records from producers, and the followers fetch them from it. Any broker can
// fail at any moment, after which the controller elects a new leader. The new leader must have every record that was
// acknowledged to a producer or shown to a consumer, and the other replicas must drop any records that it doesn't
// have.
//
// [Partition] is a pure state machine that makes the decisions: it has no clock, log, lock or goroutine. [Replica]
// connects a Partition to its storage.Log. [Manager] creates and removes replicas as the metadata changes, and runs
// retention, compaction and verification in the background.
//
// # Invariants
//
// The set of in-sync replicas (ISR) is recorded in the metadata log. The high watermark is the offset up to which all
// of them have synced their logs. Records below it are committed. Only committed records are acknowledged with
// acks=all or shown to consumers.
//
//  1. Every replica that the controller may elect has all committed records on disk. The candidates are the ISR and
//     the eligible leader replicas (KIP-966).
//  2. Each leader epoch has one leader, and that leader only appends. So if two logs have a record with the same
//     offset and epoch, they share the same history up to that record.
//  3. A follower truncates its log only where its epochs diverge from the leader's. It empties its log only after the
//     controller has removed it from the ISR.
//  4. Each replica compacts its own log, so the logs can differ below the high watermark. But a consumer that reads
//     any of them to the end sees the same final value for each key.
//
// With flush=interval and flush=os, a record counts as synced as soon as it is written, as in Apache Kafka. In those
// modes, a power failure can break the first invariant.
//
// # The path of a record
//
//	leader                                      follower
//	Replica.Append writes the batch and
//	parks the producer
//	ReadFollower answers the waiting fetch ---> Replica.Follow appends the same bytes
//	the group commit syncs the log              the group commit syncs the log
//	Partition.FollowerFetched <---------------- the next fetch starts at the new end
//	the high watermark passes the batch,
//	and the producer is acknowledged
//
// Followers send no explicit acknowledgement. A follower syncs before it fetches again, so the fetch offset tells the
// leader how much of its log is durable. The leader sends records before syncing them itself, so both disks work in
// parallel.
//
// A broker runs one fetcher per leader, and one sync covers all partitions in a response. A request lists only the
// partitions whose offset has changed, so idle partitions cost nothing. A partition that can't be fetched backs off
// for up to a second without delaying the others. handler/fetch_replica.go describes the messages.
//
// # Changing the ISR
//
// A follower that has been lagging for replica.lag.time.max.ms must leave the ISR, or it would block all producers.
// The leader can't remove it unilaterally, because the controller might be electing that follower at the same moment.
// Instead the leader proposes a new ISR, and the controller commits it only if the partition hasn't changed in the
// meantime (isr.go: KIP-497, KIP-903).
//
// Until the leader learns the outcome, either ISR may be in effect, so the high watermark waits for the members of
// both. A follower may join once it has reached both the high watermark and the start of the current leader epoch.
// The second condition matters after an election, because the previous leader may have committed more than the new
// leader knows about.
//
// While fewer than min.insync.replicas are in sync, the high watermark doesn't advance. Replicas that leave the ISR
// during that time still have all committed records, so they stay eligible to lead. Replicas that the controller
// removes also stay eligible, until the leader confirms the smaller ISR with a proposal. If all replicas crash, the
// controller therefore knows which of them were in sync.
//
// # After an election
//
// Suppose that A leads in epoch 1 and has offsets 0 to 9, of which B has copied 0 to 7. A fails. B leads in epoch 2
// and writes different records at 8 and 9. When A returns, the two logs have the same length but different contents.
//
// To detect this, each fetch includes the last epoch in the follower's log. A fetches offset 10, with last epoch 1. B
// replies that epoch 1 ends at 8, and A truncates its log there (follow.go: KIP-101, KIP-595). By the first
// invariant, the truncated records were never committed.
//
// # The start of the log
//
// Followers copy the leader's log start, and DeleteRecords waits for them as a producer does (log_start.go). A
// follower that empties its log also receives the state of the producers whose batches have been deleted. So replicas
// agree on their producers and open transactions, whichever batches they have seen.
//
// # Replicas that cannot continue
//
// A follower whose log is damaged, or whose disk is full, fetches at offset -1. The leader then immediately proposes
// to remove it from the ISR. A leader in the same situation proposes an ISR without itself, and the controller elects
// another leader (give_up.go). A damaged log is emptied and recopied only once the controller can no longer elect it,
// because until then it may hold the last copy of a record.
//
// A follower also recopies the log if it was down for so long that the leader has deleted something it needs: the
// next records, a tombstone or a transaction marker (recopy.go).
//
// If the first invariant has been broken, a follower may have to truncate committed records. It sets them aside and
// raises an alert (committed.go).
//
// # Rejected designs
//
// Running raft for each partition would commit on a majority, so one slow follower wouldn't delay anything. But raft
// needs three replicas to survive one failure, where an ISR needs two, and a broker failure would trigger thousands
// of elections. Kafka's clients and tools also expect an ISR.
//
// Kafka used to truncate a follower to its high watermark after an election. That needs no epochs, but a follower
// learns the high watermark one round trip late. It can truncate a committed record and be elected before fetching it
// again, which loses the record.
//
// A follower could fetch again before syncing, and report its synced offset separately. That would overlap each
// transfer with the previous sync, but gain little. Records that arrive during a sync are sent in one larger response
// anyway, and a sync takes about as long as a round trip
// (docs/contributing/decisions/fsync-before-acknowledgement.md).
//
// # Locks
//
// Acquire locks in this order:
//
//  1. Manager.applyMu serializes metadata changes and Close.
//  2. Replica.appendMu serializes writes to a log, so that appends are parked in offset order. It is held during the
//     write.
//  3. fetcher.mu guards a fetcher's partitions. It is held while calling Replica.FetchPoint.
//  4. Replica.mu guards the Partition. It is not held during I/O.
//  5. Manager.mu, Deadlines.mu, alterer.mu and the Committer's lock come last. No other lock is acquired while one of
//     them is held.
//
// Sinks and waiters are called with no locks held. They must not block, because they run on the group commit
// goroutine. Only a partition.Watcher is called with Replica.mu held.
//
// A parked append or fetch has no timer or goroutine of its own. They all share the queue and timer in [Deadlines].
// Each replica is queued at most once, under the earliest deadline of its parked appends.
package replica
