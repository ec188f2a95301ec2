// Package mutant lists deliberate bugs that the simulator and the generated tests must catch. To check that they do,
// run:
//
//	go run -tags mutant ./broker/internal/sim/mutants
//
// Each bug is planted in the real code, guarded by [Is]. Without the "mutant" build tag, Is always returns false and
// the compiler removes the bugs entirely.
package mutant

// Name identifies a bug. Each constant's comment describes the faulty behavior.
type Name string

// Bugs in the broker and the stream runtime.
const (
	// AckBeforeSync: a leader treats records as durable before it has synced them.
	AckBeforeSync Name = "ack-before-sync"
	// JournalReusedEarly: a journal file is used again before its records are durable in their logs.
	JournalReusedEarly Name = "journal-reused-early"
	// JournalEndsAtDamage: recovery mistakes a damaged header for the end of the journal.
	JournalEndsAtDamage Name = "journal-ends-at-damage"
	// JournalTrustsNames: when the journal is damaged, recovery copies its entries into any log with a matching name,
	// overwriting existing data.
	JournalTrustsNames Name = "journal-trusts-names"
	// DoubtfulLogLeads: a broker does not tell the controller that it has dropped the last write of a log.
	DoubtfulLogLeads Name = "doubtful-log-leads"
	// CrashedReplicaTrusted: a crashed replica that found no damage becomes leader without its log being compared with
	// the other replicas.
	CrashedReplicaTrusted Name = "crashed-replica-trusted"
	// LostMetadataVotes: a node votes although it has lost entries of the metadata log that it had acknowledged.
	LostMetadataVotes Name = "lost-metadata-votes"
	// RecoveryReusesProducerIDs: a recovered quorum continues with the next producer ID of its stale metadata.
	RecoveryReusesProducerIDs Name = "recovery-reuses-producer-ids"
	// UnconfirmedISRCommits: a leader commits without replicas that the controller still counts as eligible.
	UnconfirmedISRCommits Name = "unconfirmed-isr-commits"
	// FollowerAckBeforeSync: a follower advances its fetch offset past records that it hasn't synced.
	FollowerAckBeforeSync Name = "follower-ack-before-sync"
	// NoEpochCheck: a leader doesn't check whether a follower's log has diverged.
	NoEpochCheck Name = "no-epoch-check"
	// TruncateByHighWatermark: a follower truncates its log to its high watermark, as Kafka did before KIP-101.
	TruncateByHighWatermark Name = "truncate-by-high-watermark"
	// ReadBeyondHighWatermark: consumers can read records above the high watermark.
	ReadBeyondHighWatermark Name = "read-beyond-high-watermark"
	// OldLeaderAcknowledges: a deposed leader acknowledges its pending writes after becoming a follower.
	OldLeaderAcknowledges Name = "old-leader-acknowledges"
	// ProposedReplicaIgnored: the high watermark doesn't wait for a replica that is joining the ISR (KIP-497).
	ProposedReplicaIgnored Name = "proposed-replica-ignored"
	// ProposalTakenForCommitted: the high watermark stops waiting for a replica before the controller has confirmed its
	// removal from the ISR.
	ProposalTakenForCommitted Name = "proposal-taken-for-committed"
	// JoinsBelowEpochStart: a replica joins the ISR before it has caught up to the start of the leader's epoch.
	JoinsBelowEpochStart Name = "joins-below-epoch-start"
	// CommitsBelowMinISR: the high watermark advances with too few in-sync replicas (KIP-966).
	CommitsBelowMinISR Name = "commits-below-min-isr"
	// MissedTombstonesIgnored: a lagging follower keeps its old records, even though the leader has compacted away
	// tombstones or transaction markers that the follower never fetched.
	MissedTombstonesIgnored Name = "missed-tombstones-ignored"
	// HungDiskKeepsLeading: a broker with a hung disk keeps sending heartbeats.
	HungDiskKeepsLeading Name = "hung-disk-keeps-leading"
	// CutWithoutHold: a backup notes the log ends of each broker, but the brokers keep acknowledging records meanwhile.
	CutWithoutHold Name = "cut-without-hold"
	// BackupIgnoresEpochs: a new leader continues a partition's backup without checking that it has the same history.
	BackupIgnoresEpochs Name = "backup-ignores-epochs"
	// BackupMissesTombstones: a leader continues a partition's backup, even though it has compacted away tombstones or
	// transaction markers that the backup lacks.
	BackupMissesTombstones Name = "backup-misses-tombstones"
	// SweepIgnoresOldPoints: a sweep of the bucket keeps only the old objects that the newest manifest needs.
	SweepIgnoresOldPoints Name = "sweep-ignores-old-points"
	// VaultNeverPurged: the backup of a vault is never purged, so erased keys stay in the bucket.
	VaultNeverPurged Name = "vault-never-purged"
	// DeletionFailsTheDisk: compaction mistakes the deletion of its log for a disk failure.
	DeletionFailsTheDisk Name = "deletion-fails-the-disk"
	// UnfencedCommit: an operation commits even if it has been abandoned in the meantime.
	UnfencedCommit Name = "unfenced-commit"
	// OutOfSyncElected: any live replica may lead.
	OutOfSyncElected Name = "out-of-sync-elected"
	// LeaderEpochStays: the leader changes without a new leader epoch.
	LeaderEpochStays Name = "leader-epoch-stays"
	// LostLogKeptInSync: a broker stays in the ISR after its disk is replaced.
	LostLogKeptInSync Name = "lost-log-kept-in-sync"
	// ControllerAnswersBeforeCommit: the controller acknowledges a change before it is committed.
	ControllerAnswersBeforeCommit Name = "controller-answers-before-commit"
	// ControllerUnconfirmed: a controller that was suspended answers from stale state, without confirming that it is
	// still the leader.
	ControllerUnconfirmed Name = "controller-unconfirmed"
	// DuplicateAppended: a leader fails to recognize a retried batch.
	DuplicateAppended Name = "duplicate-appended"
	// FollowerForgetsProducers: only leaders keep track of producers.
	FollowerForgetsProducers Name = "follower-forgets-producers"
	// MetadataNotSynced: a controller acknowledges metadata entries before syncing them.
	MetadataNotSynced Name = "metadata-not-synced"
	// ZombieProducerAccepted: a fenced producer can still end the transaction.
	ZombieProducerAccepted Name = "zombie-producer-accepted"
	// EpochOverflows: a producer whose transaction timed out in its last epoch continues in the epoch that is reserved for
	// markers, so the markers of its next transaction have a negative epoch (KAFKA-20090).
	EpochOverflows Name = "epoch-overflows"
	// LateBatchBeginsTransaction: a transactional batch is appended to a partition that the coordinator doesn't know
	// about, as in Kafka before KIP-890.
	LateBatchBeginsTransaction Name = "late-batch-begins-transaction"
	// ListedPartitionNotJoined: if a partition joins a transaction without a write to the coordinator's log, the
	// coordinator forgets to send it a commit or abort marker.
	ListedPartitionNotJoined Name = "listed-partition-not-joined"
	// EarlierJoinsForgotten: a coordinator that has taken over a transaction writes markers only to the partitions that join later.
	EarlierJoinsForgotten Name = "earlier-joins-forgotten"
	// ReadBeyondLastStable: read-committed consumers receive records from open transactions.
	ReadBeyondLastStable Name = "read-beyond-last-stable"
	// AbortedNotListed: fetch responses don't list aborted transactions.
	AbortedNotListed Name = "aborted-not-listed"
	// CoordinatorLoadsNothing: a coordinator starts serving before it has loaded its partition, so committed offsets
	// appear to be missing.
	CoordinatorLoadsNothing Name = "coordinator-loads-nothing"
	// CoordinatorLoadsUncommitted: a coordinator trusts records that its predecessor never committed.
	CoordinatorLoadsUncommitted Name = "coordinator-loads-uncommitted"
	// CoordinatorAppendsAfterFailure: a coordinator appends and acknowledges a record even though the previous write
	// failed.
	CoordinatorAppendsAfterFailure Name = "coordinator-appends-after-failure"
	// StaleMemberCommits: a member can commit offsets for partitions that now belong to another member.
	StaleMemberCommits Name = "stale-member-commits"
	// ReplacementForgotten: replacing a static member during a rebalance isn't persisted, so the next coordinator accepts
	// the replaced member again.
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
	// NoRewindAfterAbort: after a transaction aborts, the tasks that didn't fail carry on instead of rewinding to their
	// committed offsets.
	NoRewindAfterAbort Name = "no-rewind-after-abort"
	// StallNeedsAnError: a process doesn't report a stalled task unless the task has also returned an error.
	StallNeedsAnError Name = "stall-needs-an-error"
	// RevokedTaskCommits: a task that has moved to another process keeps running, and commits in the
	// new generation.
	RevokedTaskCommits Name = "revoked-task-commits"
	// LeftTaskNotAborted: when a task closes without committing, the shared transaction isn't aborted, so the other tasks
	// commit its output.
	LeftTaskNotAborted Name = "left-task-not-aborted"
	// RestoreTrustsEnd: a restore stops at the end offset that a broker reports, even though the last commit wrote beyond
	// it.
	RestoreTrustsEnd Name = "restore-trusts-end"
	// GreatestWatermark: watermarks are combined by taking the maximum instead of the minimum.
	GreatestWatermark Name = "greatest-watermark"
	// PreviousOutcomesIgnored: an entity searches only its newest generation of remembered command outcomes, so it can
	// execute a retried command twice.
	PreviousOutcomesIgnored Name = "previous-outcomes-ignored"
	// ExpiredCommandDecided: an entity handles a command so old that its earlier outcome may have been forgotten.
	ExpiredCommandDecided Name = "expired-command-decided"
	// ReplyBeforeCommit: a worker sends its direct replies before it commits their transaction.
	ReplyBeforeCommit Name = "reply-before-commit"
	// ComparisonDropped: the checker itself leaves out every tenth comparison. The
	// simulation cannot see that; the checker's own test does.
	ComparisonDropped Name = "comparison-dropped"
)

// Bugs in operators, compiler passes and input merging. Generated programs must catch them.
const (
	// WindowTakesLateRecord: a window accepts a record that arrives in the same millisecond that it closes.
	WindowTakesLateRecord Name = "window-takes-late-record"
	// SessionGapExclusive: a record exactly one gap after a session starts a new session instead of extending it.
	SessionGapExclusive Name = "session-gap-exclusive"
	// SlidingWindowMissing: an out-of-order record doesn't create the sliding window that starts just after it.
	SlidingWindowMissing Name = "sliding-window-missing"
	// SliceTakesLateRecord: a record that is late for some of its windows is added to the same slice as on-time records.
	SliceTakesLateRecord Name = "slice-takes-late-record"
	// PiecesOverlap: a partial aggregate merged from three or more slices takes effect one window too early.
	PiecesOverlap Name = "pieces-overlap"
	// PieceForgottenAtStart: a restart fails to reload some partial aggregates, so open windows miss their records.
	PieceForgottenAtStart Name = "piece-forgotten-at-start"
	// DistinctForgetsAtStart: after a restart, Distinct reads only the later of its two windows.
	DistinctForgetsAtStart Name = "distinct-forgets-at-start"
	// RowLivesTooLong: a row expires a millisecond after its time-to-live.
	RowLivesTooLong Name = "row-lives-too-long"
	// JoinWindowExclusive: a stream join misses a match at the very start of its window.
	JoinWindowExclusive Name = "join-window-exclusive"
	// PartnerNotStored: an outer join marks a record as matched in its cache, but not in its store.
	PartnerNotStored Name = "partner-not-stored"
	// OldForeignKeyKept: a row whose foreign key changes stays subscribed to the old one.
	OldForeignKeyKept Name = "old-foreign-key-kept"
	// RetractionLost: a row that moves to another group is not subtracted from the old one.
	RetractionLost Name = "retraction-lost"
	// TiedExtremeLost: Min and Max of a table's group forget their result when one of several rows with that value leaves.
	TiedExtremeLost Name = "tied-extreme-lost"
	// EarlierWindowResultLost: a join of windowed tables forgets the second table's result if it arrives first.
	EarlierWindowResultLost Name = "earlier-window-result-lost"
	// BatchResultsShifted: a null value in a batch takes the result of the next record.
	BatchResultsShifted Name = "batch-results-shifted"
	// RankingTieReversed: of two entries with the same value, Top prefers the greater key.
	RankingTieReversed Name = "ranking-tie-reversed"
	// LastTieByArrival: First and Last break event time ties by arrival order.
	LastTieByArrival Name = "last-tie-by-arrival"
	// CombinerTakesLateRecord: a late record becomes a part of a partial aggregate.
	CombinerTakesLateRecord Name = "combiner-takes-late-record"
	// ViewHidesUpdates: a table may skip intermediate updates even though an operator needs all of them, if there is a
	// filter or map between the two.
	ViewHidesUpdates Name = "view-hides-updates"
	// TableRankedAsStream: a lookup can miss a table update with the same timestamp.
	TableRankedAsStream Name = "table-ranked-as-stream"
	// NoStageAfterCalls: an ordered operator runs in the same task as an asynchronous call upstream of it.
	NoStageAfterCalls Name = "no-stage-after-calls"
	// CopyUpdatedLast: a table's internal copy is updated after the table's other readers have seen the update, so they
	// can look up a stale row.
	CopyUpdatedLast Name = "copy-updated-last"
	// MergeHidesNewKeys: only the first input of a merge decides whether a repartition is needed.
	MergeHidesNewKeys Name = "merge-hides-new-keys"
	// UpdatesCombined: records are pre-aggregated before a repartition, even though a downstream operator needs every
	// update of the aggregate.
	UpdatesCombined Name = "updates-combined"
	// BackfillEndsEarly: a backfill that is interrupted by a commit does not continue.
	BackfillEndsEarly Name = "backfill-ends-early"
	// DrainSkipsInput: a drain treats its input as finished while records before the horizon are still unprocessed.
	DrainSkipsInput Name = "drain-skips-input"
	// TieNotAwaited: a record is processed without waiting for another source that may still deliver the same timestamp
	// and would win the tie.
	TieNotAwaited Name = "tie-not-awaited"
	// WatermarkPassesSorter: the watermark is not held back for the records that wait in the sorter.
	WatermarkPassesSorter Name = "watermark-passes-sorter"
	// ReleasedPathForgotten: after a restart, the sorter remembers only part of its last released record's position in
	// the processing order.
	ReleasedPathForgotten Name = "released-path-forgotten"
	// BlockHidesOldest: a spilled block is dated by its first record instead of its oldest.
	BlockHidesOldest Name = "block-hides-oldest"
	// WatermarkBeforeRecords: a task applies the upstream tasks' watermark before it has read the records that they wrote
	// ahead of it.
	WatermarkBeforeRecords Name = "watermark-before-records"
	// BranchesByArrival: two results of the same record are ordered by arrival instead of by their paths through the
	// graph.
	BranchesByArrival Name = "branches-by-arrival"
)
