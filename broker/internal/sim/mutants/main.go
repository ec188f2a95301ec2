//go:build mutant

// Command mutants injects known bugs into the broker and the stream engine, and fails if any of them goes undetected.
// The unmodified code must pass the same seeds.
//
//	go run -tags mutant ./broker/internal/sim/mutants
//
// Bugs in operators, the compiler and input merging are caught by generated programs, which run in memory. Use
// "--only generated" to run just those. Bugs that the simulator can't expose are caught by package tests.
//
// Each bug has a budget of seeds. Any change to the broker changes what a seed does, so the budget is about ten times
// the average number of seeds needed. Use --count to measure that average.
package main

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/broker/internal/sim"
	"github.com/leatlog/leat/broker/internal/sim/internal/pool"
	"github.com/leatlog/leat/internal/mutant"
)

// bugs lists the mutants, and the number of seeds within which each must be caught.
var bugs = slices.Concat(brokerBugs, engineBugs, bankBugs, backupBugs)

type bug struct {
	name  mutant.Name
	seeds int
}

var brokerBugs = []bug{
	{mutant.AckBeforeSync, 100},
	{mutant.JournalReusedEarly, 100},
	{mutant.JournalEndsAtDamage, 100},
	{mutant.CrashedReplicaTrusted, 100},
	{mutant.UnconfirmedISRCommits, 300},
	{mutant.NoEpochCheck, 30},
	{mutant.TruncateByHighWatermark, 30},
	{mutant.ReadBeyondHighWatermark, 30},
	{mutant.OldLeaderAcknowledges, 100},
	{mutant.ProposedReplicaIgnored, 300},
	{mutant.ProposalTakenForCommitted, 100},
	{mutant.CommitsBelowMinISR, 100},
	{mutant.MissedTombstonesIgnored, 30},
	{mutant.HungDiskKeepsLeading, 100},
	{mutant.DeletionFailsTheDisk, 30},
	{mutant.OutOfSyncElected, 30},
	{mutant.LeaderEpochStays, 30},
	{mutant.LostLogKeptInSync, 300},
	{mutant.ControllerAnswersBeforeCommit, 30},
	{mutant.ControllerUnconfirmed, 400},
	{mutant.DuplicateAppended, 30},
	{mutant.FollowerForgetsProducers, 30},
	{mutant.MetadataNotSynced, 30},
	{mutant.ZombieProducerAccepted, 30},
	{mutant.EpochOverflows, 30},
	{mutant.LateBatchBeginsTransaction, 30},
	{mutant.ListedPartitionNotJoined, 30},
	{mutant.EarlierJoinsForgotten, 100},
	{mutant.ReadBeyondLastStable, 30},
	{mutant.AbortedNotListed, 30},
	{mutant.CoordinatorLoadsNothing, 30},
}

// engineBugs are simulated in clusters that have only an app.
var engineBugs = []bug{
	{mutant.StoresAppliedEarly, 100},
	{mutant.NoRewindAfterAbort, 30},
	{mutant.StallNeedsAnError, 30},
	{mutant.RevokedTaskCommits, 30},
	{mutant.LeftTaskNotAborted, 100},
	{mutant.RestoreTrustsEnd, 100},
	{mutant.GreatestWatermark, 200},
}

// bankBugs are simulated in clusters whose app has event-sourced entities.
var bankBugs = []bug{
	{mutant.PreviousOutcomesIgnored, 30},
	{mutant.ExpiredCommandDecided, 30},
	{mutant.ReplyBeforeCommit, 10},
}

// backupBugs are simulated in clusters that are backed up.
var backupBugs = []bug{
	{mutant.CutWithoutHold, 10},
	{mutant.BackupIgnoresEpochs, 40},
	{mutant.BackupMissesTombstones, 30},
	{mutant.SweepIgnoresOldPoints, 10},
	{mutant.VaultNeverPurged, 10},
}

func main() {
	clusters := pool.New(run)
	first := flag.Uint64("seed", 1, "first seed")
	duration := flag.Duration("duration", time.Minute, "virtual time of fault injection per cluster")
	only := flag.String("only", "", `run only this mutant ("generated" selects the mutants that generated programs must catch)`)
	parallel := flag.Int("parallel", runtime.GOMAXPROCS(0), "number of processes")
	count := flag.Int("count", 0, "run this many seeds per mutant, and report how many of them catch it")
	flag.Parse()
	if *count > 0 {
		runPrograms(*first, *count, mutant.Name(*only))
		measure(clusters, *parallel, *first, *count, *duration, mutant.Name(*only))
		return
	}
	failed := max(runPrograms(*first, 0, mutant.Name(*only)), runTests(mutant.Name(*only)))
	os.Exit(max(failed, hunt(clusters, *parallel, *first, *duration, mutant.Name(*only))))
}

func run(j pool.Job, progress func()) sim.Result {
	mutant.Set(j.Mutant)
	return sim.Run(sim.Config{Seed: j.Seed, Duration: j.Duration, OnlyApp: j.OnlyApp, Bank: j.Bank, Backup: j.Backup, Progress: progress})
}

// seeds returns a series of jobs that run a mutant with consecutive seeds.
func seeds(name mutant.Name, first uint64, count int, duration time.Duration) []pool.Job {
	jobs := make([]pool.Job, count)
	in := func(bugs []bug) bool { return slices.ContainsFunc(bugs, func(b bug) bool { return b.name == name }) }
	for n := range jobs {
		jobs[n] = pool.Job{Seed: first + uint64(n), Duration: duration, Mutant: name, OnlyApp: in(engineBugs), Bank: in(bankBugs), Backup: in(backupBugs)}
	}
	return jobs
}

// measure runs count seeds per mutant, and prints how many of them catch it.
func measure(clusters *pool.Pool, parallel int, first uint64, count int, duration time.Duration, only mutant.Name) {
	for _, b := range bugs {
		if only != "" && only != b.name {
			continue
		}
		caught := 0
		for results := range clusters.Run(parallel, slices.Chunk(seeds(b.name, first, count, duration), 1)) {
			if len(results[0].Violations) > 0 {
				caught++
			}
		}
		fmt.Printf("%-34s caught by %d of %d seeds\n", b.name, caught, count)
	}
}

func hunt(clusters *pool.Pool, parallel int, first uint64, duration time.Duration, only mutant.Name) (failed int) {
	var hunts [][]pool.Job
	for _, b := range bugs {
		if only == "" || only == b.name {
			hunts = append(hunts, seeds(b.name, first, b.seeds, duration))
		}
	}
	if len(hunts) == 0 {
		return 0
	}
	fmt.Printf("%-34s %-7s %-9s %s\n", "mutant", "within", "caught by", "first violation")
	var clean []pool.Job // every seed that was tried, to be rerun without a mutant
	n := 0
	begin := time.Now()
	for results := range clusters.Run(parallel, slices.Values(hunts)) {
		last := &results[len(results)-1]
		by, what := fmt.Sprintf("seed %d", last.Job.Seed), ""
		switch {
		case last.Err != nil:
			what, failed = "PROCESS DIED", 1
			fmt.Println(last.Err)
		case len(last.Violations) > 0:
			what = strings.SplitN(last.Violations[0], "\n", 2)[0]
			for _, j := range hunts[n][:len(results)] {
				j.Mutant = ""
				if !slices.Contains(clean, j) {
					clean = append(clean, j)
				}
			}
		default:
			by = "-"
			what = "NOT CAUGHT"
			failed = 1
		}
		fmt.Printf("%-34s %-7d %-9s %.150s\n", last.Job.Mutant, len(hunts[n]), by, what)
		n++
	}
	for results := range clusters.Run(parallel, slices.Chunk(clean, 1)) {
		if results[0].Err != nil {
			fmt.Printf("without a mutant: %v\n", results[0].Err)
			failed = 1
		}
		for _, v := range results[0].Violations {
			fmt.Printf("without a mutant: %s\n", v)
			failed = 1
		}
	}
	fmt.Printf("%d runs passed without a mutant; %v\n", len(clean), time.Since(begin).Round(time.Second))
	return failed
}
