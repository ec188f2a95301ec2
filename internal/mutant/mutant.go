// Package mutant names known bugs of systems of this kind, which the simulator or generated programs must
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
	// RecoveryReusesProducerIDs: a recovered quorum continues with the next producer ID of its stale metadata.
	RecoveryReusesProducerIDs Name = "recovery-reuses-producer-ids"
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
	// EpochOverflows: a producer whose transaction timed out in its last epoch continues in the epoch that is reserved for
	// markers, so the markers of its next transaction have a negative epoch (KAFKA-20090).
	EpochOverflows Name = "epoch-overflows"
	// LateBatchBeginsTransaction: a batch is appended though the coordinator knows nothing of
	// the partition (before KIP-890).
	LateBatchBeginsTransaction Name = "late-batch-begins-transaction"
	// ListedPartitionNotJoined: a partition that joins a transaction without a write gets no marker.
	ListedPartitionNotJoined Name = "listed-partition-not-joined"
	// EarlierJoinsForgotten: a coordinator that has taken over a transaction writes markers only to the partitions that join later.
	EarlierJoinsForgotten Name = "earlier-joins-forgotten"
	// ReadBeyondLastStable: readers of committed records get what is still open.
	ReadBeyondLastStable Name = "read-beyond-last-stable"
	// AbortedNotListed: nobody tells them which transactions were aborted.
	AbortedNotListed Name = "aborted-not-listed"
	// CoordinatorLoadsNothing: a coordinator begins before it has read its partition: offsets
	// are as if nobody had committed any.
	CoordinatorLoadsNothing Name = "coordinator-loads-nothing"
	// CoordinatorLoadsUncommitted: it takes for true what its predecessor could not commit.
	CoordinatorLoadsUncommitted Name = "coordinator-loads-uncommitted"
	// CoordinatorAppendsAfterFailure: a coordinator appends a record, and answers, although the disk has refused the one before it.
	CoordinatorAppendsAfterFailure Name = "coordinator-appends-after-failure"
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
	// StallNeedsAnError: a process reports only the stalls of tasks that have failed.
	StallNeedsAnError Name = "stall-needs-an-error"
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
	// ReplyBeforeCommit: a worker sends its direct replies before it commits their transaction.
	ReplyBeforeCommit Name = "reply-before-commit"
	// ComparisonDropped: the checker itself leaves out every tenth comparison. The
	// simulation cannot see that; the checker's own test does.
	ComparisonDropped Name = "comparison-dropped"
)

// Mistakes in operators, in the passes of the compiler and in the merge of inputs. Generated programs must catch them.
const (
	// WindowTakesLateRecord: a window takes a record that comes in the millisecond in which it closes.
	WindowTakesLateRecord Name = "window-takes-late-record"
	// SessionGapExclusive: a record that is exactly the gap after a session starts a new one.
	SessionGapExclusive Name = "session-gap-exclusive"
	// SlidingWindowMissing: a record that is out of order gets no sliding window for the records behind it.
	SlidingWindowMissing Name = "sliding-window-missing"
	// SliceTakesLateRecord: a record that is late for some of its windows is added to the slice of the records that are in time.
	SliceTakesLateRecord Name = "slice-takes-late-record"
	// PiecesOverlap: what is merged of three or more slices counts from one window too early.
	PiecesOverlap Name = "pieces-overlap"
	// PieceForgottenAtStart: after a restart, the open windows of a key lack a piece that has moved on without a write.
	PieceForgottenAtStart Name = "piece-forgotten-at-start"
	// DistinctForgetsAtStart: after a restart, Distinct reads only the later of its two windows.
	DistinctForgetsAtStart Name = "distinct-forgets-at-start"
	// RowLivesTooLong: a row expires a millisecond after its time-to-live.
	RowLivesTooLong Name = "row-lives-too-long"
	// JoinWindowExclusive: a join of streams misses the earliest partner that its window allows.
	JoinWindowExclusive Name = "join-window-exclusive"
	// PartnerNotStored: an outer join notes only in its cache that a waiting record has found a partner.
	PartnerNotStored Name = "partner-not-stored"
	// OldForeignKeyKept: a row whose foreign key changes stays subscribed to the old one.
	OldForeignKeyKept Name = "old-foreign-key-kept"
	// RetractionLost: a row that moves to another group is not subtracted from the old one.
	RetractionLost Name = "retraction-lost"
	// RankingTieReversed: of two entries with the same value, Top prefers the greater key.
	RankingTieReversed Name = "ranking-tie-reversed"
	// LastTieByArrival: of two records with the same event time, First and Last go by which arrives first.
	LastTieByArrival Name = "last-tie-by-arrival"
	// CombinerTakesLateRecord: a late record becomes a part of a partial aggregate.
	CombinerTakesLateRecord Name = "combiner-takes-late-record"
	// ViewHidesUpdates: a table may skip updates, although an operator sees each of them through a filter or a mapping.
	ViewHidesUpdates Name = "view-hides-updates"
	// TableRankedAsStream: a lookup can miss the row of its own millisecond.
	TableRankedAsStream Name = "table-ranked-as-stream"
	// NoStageAfterCalls: an ordered operator stays in the task of an asynchronous call before it.
	NoStageAfterCalls Name = "no-stage-after-calls"
	// CopyUpdatedLast: the copy of a table gets an update after the other readers of the table.
	CopyUpdatedLast Name = "copy-updated-last"
	// MergeHidesNewKeys: only the first input of a merge decides whether a repartition is needed.
	MergeHidesNewKeys Name = "merge-hides-new-keys"
	// UpdatesCombined: records are combined before a repartition, although an operator sees each update of the aggregate.
	UpdatesCombined Name = "updates-combined"
	// BackfillEndsEarly: a backfill that is interrupted by a commit does not continue.
	BackfillEndsEarly Name = "backfill-ends-early"
	// DrainSkipsInput: a drain takes the input for processed, although its records are before the horizon.
	DrainSkipsInput Name = "drain-skips-input"
	// TieNotAwaited: a record does not wait for a source with a lower rank that has reached the same time.
	TieNotAwaited Name = "tie-not-awaited"
	// WatermarkPassesSorter: the watermark is not held back for the records that wait in the sorter.
	WatermarkPassesSorter Name = "watermark-passes-sorter"
	// ReleasedPathForgotten: after a restart, the sorter has only a part of the turn of the last record that it has released.
	ReleasedPathForgotten Name = "released-path-forgotten"
	// BlockHidesOldest: a spilled block counts as being as old as its first record, and not as its oldest one.
	BlockHidesOldest Name = "block-hides-oldest"
	// WatermarkBeforeRecords: a task applies the watermark of its writers although it has not read their records yet.
	WatermarkBeforeRecords Name = "watermark-before-records"
	// BranchesByArrival: two results of one record are sorted by their arrival, and not by their ways through the graph.
	BranchesByArrival Name = "branches-by-arrival"
)
