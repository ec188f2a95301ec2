// Package sim simulates whole clusters in virtual time, from a seed. A cluster has three nodes, and
// at times a fourth. Each node runs package node, as the broker does, on a disk in memory that can
// lose its power. Clients exchange encoded frames with the nodes over a simulated network, and
// faults happen to all of them. The simulator also replaces gossip, clocks and the scheduling of
// goroutines. Bugs in the real ones are found by the tests of package broker and by the processes
// under faults (broker/internal/chaos).
//
// Only one goroutine runs at any moment, so that a seed always gives the same run. Result.Trace is a
// hash of every request, response and metadata record with its time, and must repeat.
//
// After a crash of all nodes, any file of one node can lose a block or its tail, or be empty or
// missing (lost_file.go). That node may refuse to start. The others must lose nothing.
//
// Two nodes can be lost at once, after which the quorum is recovered from the third one's stale
// metadata (lost_quorum.go). That fences transactional producers, and may undo the last creations and
// deletions of topics.
//
// One run in three starts producer epochs, sequence numbers and producer ids close to their limits (near_limits.go).
//
// # The app
//
// Half of the clusters also run a stream app (app.go) in two or three processes with one or two
// workers each. The workers, tasks, operators, changelogs and the assignment are the code that we
// ship. The simulator replaces what package stream and the Kafka client put around them, because
// those use goroutines and sockets:
//
//	app_process.go   membership of the group, and applying an assignment to the workers
//	app_worker.go    the loop that steps a worker, its jobs and its calls
//	app_reading.go   fetching, and the lookups of offsets and changelog ends
//	app_producer.go  the transactional producer
//	app_standby.go   the loop of a standby
//	app_disk.go      stores that outlive their process, with some of the writes after their checkpoint
//
// app_host.go kills, pauses, stops and adds processes, often in the middle of a commit, and wipes
// their disks. User functions return errors, panic and take longer than a transaction may. The app
// uses exactly-once. Its topics keep all records, and are never deleted or resized.
//
// Half of the apps are a shop (app_shop.go). The others are programs of package generate, whose results must be those of
// the reference interpreter (app_generated.go).
//
// With Config.Bank, the app has event-sourced entities and a saga instead (app_bank.go). Callers retry their
// commands, old commands come again, clocks jump, and the app is away for longer than it remembers outcomes.
//
// # What is checked
//
//   - I1: after healing, each acknowledged record is at its offset on every replica.
//   - I2: a record that was committed, because a consumer has read it or because it was below the high
//     watermark of a replica, never changes and is the same on all replicas.
//   - I3: the records of each producer are in the log once and in order, and no idempotent producer
//     is refused the sequence number that follows the acknowledged ones.
//   - I4 and I5: transactions are atomic, readers of committed records see what the markers say, a
//     producer whose transactional id was taken over is fenced, and no transaction stays open.
//   - I6: the committed offset of a group never decreases and never exceeds the high watermark. No
//     partition has two members. A static member is fenced only if another one has joined with its
//     instance id. After healing each partition has a member, and all records are consumed.
//   - I7: the committed output of the app equals a batch computation over its input, and each of its
//     stores equals the replay of its changelog. No worker fails without a cause.
//   - I8: all nodes apply the same metadata. At the end they know the topics whose creation was
//     acknowledged, and none whose deletion was. An epoch of the quorum has one leader, and in each
//     leader epoch at most one node acknowledges records.
//   - I9: producers make progress while a minority of the nodes is away for good. A node whose disk
//     hangs is fenced in time. After healing all replicas are in sync. A process of the app reports
//     a stall if one of its tasks leaves its input waiting, and none once the app is at rest.
//   - I10 and I11: no panic, no node that does not start, no log that cannot be read, and no fenced
//     directory or failed compaction on a disk that works.
//   - I12: each replica of a compacted topic has the last committed value of each key. No deleted key
//     and no aborted record returns.
//   - I13: the calls of the bank are linearizable. Each accepted command has its event once, versions have no
//     gaps, each transfer ends, and the sum of the balances is right. No direct reply precedes its command's commit.
//   - I14: if one node stays away and there is a spare node, the controller recreates its replicas (dead_node.go).
//     No throttle outlives its move.
package sim
