// Package replica manages the replicas of partitions on this broker.
//
// [Partition] is the core. It decides which appends and reads are allowed, where the high watermark
// is, and which requests can be answered. It is pure: it has no clock, log, lock or goroutine.
// [Replica] connects a Partition with its storage.Log. [Manager] creates and removes replicas as
// the metadata changes.
//
// # Appends
//
//	Replica.Append -> Partition.CheckAppend -> storage.Log.Append -> Partition.Appended
//	                                                                     | parked
//	Committer (group commit, one fsync for many) -> Partition.Synced -> Effects -> AppendSink
//
// The high watermark counts only synced records: it is the lowest synced offset of the in-sync
// replicas. With flush=interval and flush=os, written records count as synced, as in Apache Kafka.
//
// # Replication
//
// A leader knows the synced offset of each follower, and asks the controller to remove or add
// in-sync replicas (isr.go: KIP-497, KIP-903, KIP-966). A fetcher copies all partitions that one
// leader has and this broker follows:
//
//	next -> Fetch ------------------------> ReadFollower -> Partition.FollowerFetched
//	Follow <- records, diverging epoch, high watermark <-'        (high watermark, ISR)
//	  | truncated by epoch, appended as bytes
//	group commit of all partitions of the response, then next: the synced offsets
//
// The fetch offset is the follower's synced offset, because a follower appends and syncs before it
// fetches again. So the protocol needs no additional field, and a leader cannot count records that
// are only in a page cache. The alternative is to fetch before the sync and to report the synced
// offset separately, which overlaps the transfer of one response with the sync of the last. It
// would gain little: a leader sends records before it has synced them, so leader and followers sync
// at the same time. Records that arrive during a sync go out in one larger response with one sync
// for all partitions. A sync takes 0.1 to 0.25 ms (docs/decisions/fsync-before-acknowledgement.md),
// about as long as a round trip.
//
// Fetches are incremental: a request contains the partitions whose fetch offset changed, and a
// response those with news. Idle partitions cost nothing on either side. handler/fetch_replica.go
// implements the leader's side and documents the protocol. A partition that cannot be fetched
// pauses for up to a second, without delaying others.
//
// A log is truncated only where the leader epochs differ, never to a high watermark (KIP-101,
// KIP-279, KIP-595). A damaged log, or one that ends before the start of the leader's log, is
// emptied only after the controller has removed the replica from the ISR. Until then it counts as a
// copy of acknowledged records.
//
// # Locks
//
// Take them in this order:
//
// 1. Manager.applyMu: one metadata change, retention step or close at a time. 2. Replica.appendMu:
// one writer of a log at a time, so that offsets and parked appends have the
//
//	same order. Held while the log writes.
//
// 3. Replica.mu: the core. Never held during I/O. 4. fetcher.mu. It calls FetchPoint of replicas,
// so do not hold Replica.mu when you take it. 5. Manager.mu, Deadlines.mu, alterer.mu and the lock
// of the Committer. No other lock is taken
//
//	while one of them is held.
//
// No lock is held during calls of sinks and waiters. They must not block, because they run on the
// goroutine of the group commit.
//
// # Deadlines
//
// A parked append or fetch has no timer and no goroutine. [Deadlines] has one queue and one timer
// for all of them. A replica is in the queue at most once, with the earliest deadline of its parked
// appends.
package replica
