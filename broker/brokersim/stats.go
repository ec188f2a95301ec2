package brokersim

// Stats counts the events of a simulated cluster and its clients.
type Stats struct {
	// Faults counts the faults of each kind.
	Faults map[string]int
	// Effects of the faults.
	FailedOperations, RefusedWrites, RefusedStarts                              int
	LostMessages, LateMessages, CutMessages, RepeatedMessages, RepeatedRequests int
	// Recoveries of the quorum from stale metadata, and old voters that returned after a recovery.
	StaleRecoveries, Rejoins int
	// Requests and records.
	Requests, Produced, Acknowledged, ProduceRetries, Consumed           int
	TransactionalStarts, Committed, TimedOut, Takeovers                  int
	ControllerElections, SnapshotsRestored, LeaderChanges, BrokersProbed int
	TopicsCreated, TopicsDeleted, TopicsLookedFor, Reassignments         int
	// Changes counts the acknowledgements of each API in [ChangingAPIs].
	Changes map[string]int
	// Administration.
	MovesCancelled, PromisesKept int
	// Counters that have passed their limits.
	SequencesWrapped, EpochsExhausted int
	// Replicas that the controller has recreated on other nodes, and nodes that stayed away until it had finished.
	ReplicasHealed, DeadNodesHealed int
	// Acknowledged DeleteRecords requests, and comparisons of two replicas' producers.
	RecordDeletions, ComparedProducers int
	// Compaction.
	TableChanges, Compactions, Recopies int
	// Members of groups and their faults.
	MembersLeft, MembersKilled, MembersPaused, MembersFenced, MembersReplaced, RebalanceStorms int
	OffsetsCommitted, OffsetsFetched                                                           int
	// The bucket and its faults.
	ObjectsStored, ObjectsSwept, BucketErrors, LateWrites, PeopleErased int
	// Restores. An uncommitted tail consists of restored batches that a later leader replaced in the original cluster.
	PointsRestored, DeletedTopicsRestored, UncommittedTailsRestored, CausesChecked, RestoresInterrupted int
	// Restores of damaged copies of the bucket.
	LossesAccepted, LossesUndecided int
	// Checks.
	ComparedBatches, MetadataEntries, AckedOffsets int
}

// hit counts a fault.
func (s *Stats) hit(fault string) {
	if s.Faults == nil {
		s.Faults = map[string]int{}
	}
	s.Faults[fault]++
}
