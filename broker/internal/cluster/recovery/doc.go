// Package recovery forms a new metadata quorum from the directories of stopped nodes, after a majority of the voters
// has been lost for good. We call those nodes the survivors. [NewPlan] reads their metadata logs and decides, and
// [Plan.Apply] writes the same first checkpoint to each of them. Neither touches the partitions' files.
//
// # The problem
//
// Suppose that nodes 1 and 2 are lost, and node 3 survives. Its metadata ends at offset 900, but the other two had
// committed up to 950. In those 50 entries they may have elected leaders, handed out producer IDs, moved replicas and
// created topics. Clients remember those epochs and IDs, and a lost disk may turn up again with records written under
// them. So the new quorum can't simply continue at offset 900.
//
// # The rules
//
//  1. The most complete log wins, by raft's own ordering. Unless a log is damaged, the winner contains everything that
//     any survivor has acted on. Its last entries may not have been committed, but a raft leader would commit them
//     too, so they are kept.
//  2. The new quorum starts a new [metadata.Generation]. Nodes compare generations when they connect, and the node
//     with the older one stops as outdated (node.MetadataLog.CompareGeneration). So a lost voter can never bring back
//     its old metadata. It can only join as a new member.
//  3. Every counter jumps past any value that the lost entries may have used, see nextGeneration. Transactional
//     producers with an older ID are fenced (txn/recovery.go).
//  4. Every partition loses its leader, and its surviving replicas count as crashed. The controller compares their
//     logs before it elects one (controller/comparison.go). The new generation counts as an unclean election, so a
//     follower sets aside, instead of deleting, any older records that its leader lacks (replica/committed.go).
//  5. When a broker first starts in a new generation, it also sets aside every log that the metadata doesn't assign
//     to it (replica.Manager.SetAsideUnassigned).
//  6. The surviving voters are the new voters. Each lost voter keeps a vacant seat (quorum/seats.go), so it votes again
//     once it has returned with a new directory and caught up.
//
// # What this can't prevent
//
// If a majority of the old voters is still alive and can't reach any survivor, it continues as a separate cluster.
// Only the operator can know that the old voters are gone, which is why a recovery never starts by itself.
package recovery
