// Package mutant names known bugs of systems of this kind, which the simulator must
// catch (go run -tags mutant ./broker/internal/sim/mutants). The code has each of them
// where it would be made, behind mutant.Is. Without the build tag "mutant" Is is constant
// false, so that the compiler leaves nothing of them.
package mutant

// Name names a bug; the comment says what goes wrong.
type Name string

// The bugs.
const (
	// AckBeforeSync: a leader counts what it wrote and did not sync.
	AckBeforeSync Name = "ack-before-sync"
	// JournalReusedEarly: a journal file is used again before its records are durable in their logs.
	JournalReusedEarly Name = "journal-reused-early"
	// JournalEndsAtDamage: a start takes a damaged header for the end of the journal.
	JournalEndsAtDamage Name = "journal-ends-at-damage"
	// JournalTrustsNames: after damage to the journal, a start copies its entries to any log with their name, over
	// what is there.
	JournalTrustsNames Name = "journal-trusts-names"
	// DoubtfulLogLeads: a broker does not tell the controller that it has dropped the last write of a log.
	DoubtfulLogLeads Name = "doubtful-log-leads"
	// CrashedReplicaTrusted: a replica that has found no damage after a crash leads without a comparison.
	CrashedReplicaTrusted Name = "crashed-replica-trusted"
	// LostMetadataVotes: a node votes although it has lost entries of the metadata log that it had acknowledged.
	LostMetadataVotes Name = "lost-metadata-votes"
	// UnconfirmedISRCommits: a leader commits without replicas that the controller still counts as eligible.
	UnconfirmedISRCommits Name = "unconfirmed-isr-commits"
	// FollowerAckBeforeSync: a follower fetches on from what it did not sync.
	FollowerAckBeforeSync Name = "follower-ack-before-sync"
	// NoEpochCheck: a leader does not look whether a follower's log fits its own.
	NoEpochCheck Name = "no-epoch-check"
	// TruncateByHighWatermark: a follower cuts its log to its high watermark (before KIP-101).
	TruncateByHighWatermark Name = "truncate-by-high-watermark"
	// ReadBeyondHighWatermark: consumers read what is not committed.
	ReadBeyondHighWatermark Name = "read-beyond-high-watermark"
	// OldLeaderAcknowledges: a deposed leader answers what was parked as it follows.
	OldLeaderAcknowledges Name = "old-leader-acknowledges"
	// ProposedReplicaIgnored: the high watermark passes a replica that joins (KIP-497).
	ProposedReplicaIgnored Name = "proposed-replica-ignored"
	// ProposalTakenForCommitted: it passes one that is to leave, before the controller knows.
	ProposalTakenForCommitted Name = "proposal-taken-for-committed"
	// JoinsBelowEpochStart: a replica joins the in-sync replicas without the log that the leader had
	// when its epoch began.
	JoinsBelowEpochStart Name = "joins-below-epoch-start"
	// CommitsBelowMinISR: the high watermark moves with too few in sync (KIP-966).
	CommitsBelowMinISR Name = "commits-below-min-isr"
	// MissedTombstonesIgnored: a follower continues although compaction has removed tombstones or
	// markers that it never got.
	MissedTombstonesIgnored Name = "missed-tombstones-ignored"
	// HungDiskKeepsLeading: a broker whose disk hangs sends heartbeats as before.
	HungDiskKeepsLeading Name = "hung-disk-keeps-leading"
	// DeletionFailsTheDisk: compaction takes the deletion of its log for a failure of the disk.
	DeletionFailsTheDisk Name = "deletion-fails-the-disk"
	// OutOfSyncElected: any live replica may lead.
	OutOfSyncElected Name = "out-of-sync-elected"
	// LeaderEpochStays: another leader, the same epoch.
	LeaderEpochStays Name = "leader-epoch-stays"
	// LostLogKeptInSync: a broker with a new disk stays in sync.
	LostLogKeptInSync Name = "lost-log-kept-in-sync"
	// ControllerAnswersBeforeCommit: what was answered may never have been.
	ControllerAnswersBeforeCommit Name = "controller-answers-before-commit"
	// ControllerUnconfirmed: one that was suspended says what was true before.
	ControllerUnconfirmed Name = "controller-unconfirmed"
	// DuplicateAppended: a leader does not know a batch again.
	DuplicateAppended Name = "duplicate-appended"
	// FollowerForgetsProducers: only leaders keep track of producers.
	FollowerForgetsProducers Name = "follower-forgets-producers"
	// MetadataNotSynced: a controller answers for entries before they are synced.
	MetadataNotSynced Name = "metadata-not-synced"
	// ZombieProducerAccepted: who lost its transactional id may end the transaction.
	ZombieProducerAccepted Name = "zombie-producer-accepted"
	// LateBatchBeginsTransaction: a batch is appended though the coordinator knows nothing of
	// the partition (before KIP-890).
	LateBatchBeginsTransaction Name = "late-batch-begins-transaction"
	// ReadBeyondLastStable: readers of committed records get what is still open.
	ReadBeyondLastStable Name = "read-beyond-last-stable"
	// AbortedNotListed: nobody tells them which transactions were aborted.
	AbortedNotListed Name = "aborted-not-listed"
	// CoordinatorLoadsNothing: a coordinator begins before it has read its partition: offsets
	// are as if nobody had committed any.
	CoordinatorLoadsNothing Name = "coordinator-loads-nothing"
	// CoordinatorLoadsUncommitted: it takes for true what its predecessor could not commit.
	CoordinatorLoadsUncommitted Name = "coordinator-loads-uncommitted"
	// StaleMemberCommits: offsets are taken from members whose partitions others have.
	StaleMemberCommits Name = "stale-member-commits"
	// ReplacementForgotten: who took a static member's place while the group rebalances has it
	// only until the coordinator is lost; the next one hears the predecessor again.
	ReplacementForgotten Name = "replacement-forgotten"
	// SnapshotForgetsEpochs: a producer snapshot leaves out producers whose epoch a transaction
	// marker has raised.
	SnapshotForgetsEpochs Name = "snapshot-forgets-epochs"
	// CompactionForgetsSequences: compaction removes the batch with a producer's last sequence
	// number.
	CompactionForgetsSequences Name = "compaction-forgets-sequences"
	// CompactionBeyondLastStable: compaction looks at records of open transactions.
	CompactionBeyondLastStable Name = "compaction-beyond-last-stable"
	// PartitionAssignedTwice: a member gets a partition that another one still reads.
	PartitionAssignedTwice Name = "partition-assigned-twice"
	// StoreCheckpointAhead: a store's checkpoint is one record ahead of its contents.
	StoreCheckpointAhead Name = "store-checkpoint-ahead"
	// AbortedWritesKept: a store applies what an aborted transaction wrote.
	AbortedWritesKept Name = "aborted-writes-kept"
	// StoresAppliedEarly: a worker applies writes to its stores before their transaction has ended.
	StoresAppliedEarly Name = "stores-applied-early"
	// NoRewindAfterAbort: after an abort, the tasks that have not failed continue where they are.
	NoRewindAfterAbort Name = "no-rewind-after-abort"
	// RevokedTaskCommits: a task that has moved to another process keeps running, and commits in the
	// new generation.
	RevokedTaskCommits Name = "revoked-task-commits"
	// LeftTaskNotAborted: a task leaves without a commit, and its output stays in the transaction of
	// the other tasks.
	LeftTaskNotAborted Name = "left-task-not-aborted"
	// RestoreTrustsEnd: a restore ends where a broker says, although the last commit has written more.
	RestoreTrustsEnd Name = "restore-trusts-end"
	// GreatestWatermark: watermarks are combined to their maximum instead of their minimum.
	GreatestWatermark Name = "greatest-watermark"
	// PreviousOutcomesIgnored: an entity looks for the outcome of a command only in the current generation.
	PreviousOutcomesIgnored Name = "previous-outcomes-ignored"
	// ExpiredCommandDecided: an entity decides about a command whose outcome it may have forgotten.
	ExpiredCommandDecided Name = "expired-command-decided"
	// FutureCommandForgotten: an entity forgets that it has refused a command from the future before that has expired.
	FutureCommandForgotten Name = "future-command-forgotten"
	// ComparisonDropped: the checker itself leaves out every tenth comparison. The
	// simulation cannot see that; the checker's own test does.
	ComparisonDropped Name = "comparison-dropped"
)
