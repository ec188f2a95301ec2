package sim

import (
	"fmt"
	"reflect"
	"strings"
)

// Stats counts events of a simulation.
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
	// Counters that have passed their limits.
	SequencesWrapped, EpochsExhausted int
	// Replicas that the controller has recreated on other nodes, and nodes that stayed away until it had finished.
	ReplicasHealed, DeadNodesHealed int
	// Compaction.
	TableChanges, Compactions, Recopies int
	// Members of groups and their faults.
	MembersLeft, MembersKilled, MembersPaused, MembersFenced, MembersReplaced, RebalanceStorms int
	OffsetsCommitted, OffsetsFetched                                                           int
	// The app and its faults.
	ProcessesAdded, ProcessesKilled, ProcessesPaused, ProcessesStopped, ProcessesGivenUp                                              int
	FailpointsHit, StateWiped, StoresDamaged, ChangelogsBlocked, BatchesRefused, FunctionsFailed, FunctionsPanicked, FunctionsStalled int
	StreamCommits, ProducersReplaced, WorkersFenced, TasksStarted, TasksFailed, StallsReported, TasksRevoked                          int
	RestoresFromZero, RestoresContinued, StandbysPromoted, ResultsCompared                                                            int
	// The bank and its faults.
	CallsChecked, CommandsRetried, DirectReplies, RecordsRepeated, RecordsExpired, CalendarSkips, LongAbsences int
	// The bucket and its faults.
	ObjectsStored, ObjectsSwept, BucketErrors, LateWrites, PeopleErased int
	// Restores. An uncommitted tail consists of restored batches that a later leader replaced in the original cluster.
	PointsRestored, DeletedTopicsRestored, UncommittedTailsRestored, CausesChecked, RestoresInterrupted int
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

// Add adds other's counts.
func (s *Stats) Add(other *Stats) {
	a, b := reflect.ValueOf(s).Elem(), reflect.ValueOf(other).Elem()
	for i := range a.NumField() {
		if a.Field(i).CanInt() {
			a.Field(i).SetInt(a.Field(i).Int() + b.Field(i).Int())
		}
	}
	if s.Faults == nil {
		s.Faults = map[string]int{}
	}
	for fault, n := range other.Faults {
		s.Faults[fault] += n
	}
}

// String lists the counts, one per line. The faults are last, including those that did not happen.
func (s *Stats) String() string {
	var out strings.Builder
	v := reflect.ValueOf(s).Elem()
	for i := range v.NumField() {
		if v.Field(i).CanInt() {
			fmt.Fprintf(&out, "  %-36s %12d\n", v.Type().Field(i).Name, v.Field(i).Int())
		}
	}
	out.WriteString("faults\n")
	for _, kind := range FaultKinds() {
		fmt.Fprintf(&out, "  %-36s %12d\n", kind, s.Faults[kind])
	}
	return out.String()
}
