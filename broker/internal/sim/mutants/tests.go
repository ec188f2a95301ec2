//go:build mutant

package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/leatlog/leat/internal/mutant"
)

const module = "github.com/leatlog/leat/"

// tested lists the mutants that a package test must catch. The simulator misses them or needs
// many seeds, for example because its producers are seldom idle.
var tested = []struct {
	name     mutant.Name
	pkg, run string
	flags    []string
}{
	{mutant.JoinsBelowEpochStart, "broker/internal/log/replica", "TestPartitionScripts", nil},
	{mutant.DoubtfulLogLeads, "broker/internal/log/replica", "TestDoubtfulLogIsReported", nil},
	{mutant.FollowerAckBeforeSync, "broker/internal/log/replica", "TestFollowerSyncsBeforeItAcknowledges", nil},
	{mutant.LostMetadataVotes, "broker/brokertest", "TestNodeThatLostRaftStateMustRejoin/log", nil},
	{mutant.RecoveryReusesProducerIDs, "broker/internal/cluster/recovery", "TestCountersContinueAboveTheLostOnes", nil},
	{mutant.JournalTrustsNames, "broker/internal/log/storage", "TestDamagedJournalRestoresNoRemovedRecords", nil},
	{mutant.SnapshotForgetsEpochs, "broker/internal/log/storage", "TestProducersAreRemembered", nil},
	{mutant.CompactionForgetsSequences, "broker/internal/log/storage", "TestProducersAreRemembered", nil},
	{mutant.CompactionBeyondLastStable, "broker/internal/log/storage", "TestCompactionAgainstModel", nil},
	{mutant.PartitionAssignedTwice, "broker/internal/coordinator/group", "TestNobodySharesAPartition", []string{"-rapid.nofailfile"}},
	{mutant.StaleMemberCommits, "broker/internal/coordinator/group", "TestAsKafka", nil},
	{mutant.ReplacementForgotten, "broker/internal/coordinator/group", "TestScripts", nil},
	{mutant.CoordinatorLoadsUncommitted, "broker/internal/coordinator/service", "TestCoordinatorsKnowOnlyWhatIsCommitted", nil},
	{mutant.CoordinatorAppendsAfterFailure, "broker/internal/coordinator", "TestNothingIsAppendedAfterAFailure", nil},
	{mutant.AbortedWritesKept, "internal/state/changelog", "TestCrashAtEachStepRestoresWhatWasCommitted", []string{"-rapid.nofailfile"}},
	{mutant.StoreCheckpointAhead, "internal/state/changelog", "TestStoreEqualsItsChangelog", nil},
	{mutant.UnfencedCommit, "internal/lifecycle/transition", "TestFaultAtEveryStep", nil},
}

// runTests runs each of the tests with its mutant. It returns 1 if one of them passes.
func runTests(only mutant.Name) (failed int) {
	for _, t := range tested {
		if only != "" && only != t.name {
			continue
		}
		command := exec.Command("go", append([]string{"test", "-tags", "mutant", "-failfast", "-run", "^" + t.run + "$", module + t.pkg}, t.flags...)...)
		command.Env = append(os.Environ(), "LEAT_TEST_SLOW=1", "LEAT_MUTANT="+string(t.name))
		output, err := command.CombinedOutput()
		result := "caught by " + t.run
		if err == nil || !bytes.Contains(output, []byte("--- FAIL: "+t.run)) {
			result = "NOT CAUGHT by " + t.run + "\n" + strings.TrimSpace(string(output))
			failed = 1
		}
		fmt.Printf("%-34s %s\n", t.name, result)
	}
	return failed
}
