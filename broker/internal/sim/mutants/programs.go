//go:build mutant

package main

import (
	"fmt"
	"strings"

	"github.com/leatlog/leat/internal/mutant"
	"github.com/leatlog/leat/internal/testenv/generate"
)

// programBugs lists the mutants that generated programs must catch in memory.
var programBugs = []mutant.Name{
	mutant.WindowTakesLateRecord,
	mutant.SessionGapExclusive,
	mutant.SlidingWindowMissing,
	mutant.SliceTakesLateRecord,
	mutant.PiecesOverlap,
	mutant.PieceForgottenAtStart,
	mutant.DistinctForgetsAtStart,
	mutant.RowLivesTooLong,
	mutant.JoinWindowExclusive,
	mutant.PartnerNotStored,
	mutant.OldForeignKeyKept,
	mutant.RetractionLost,
	mutant.TiedExtremeLost,
	mutant.EarlierWindowResultLost,
	mutant.BatchResultsShifted,
	mutant.RankingTieReversed,
	mutant.LastTieByArrival,
	mutant.CombinerTakesLateRecord,
	mutant.ViewHidesUpdates,
	mutant.TableRankedAsStream,
	mutant.NoStageAfterCalls,
	mutant.CopyUpdatedLast,
	mutant.MergeHidesNewKeys,
	mutant.UpdatesCombined,
	mutant.BackfillEndsEarly,
	mutant.DrainSkipsInput,
	mutant.TieNotAwaited,
	mutant.WatermarkPassesSorter,
	mutant.ReleasedPathForgotten,
	mutant.BlockHidesOldest,
	mutant.BranchesByArrival,
	mutant.WatermarkBeforeRecords,
}

// mostPrograms is the maximum number of programs to try per mutant.
const mostPrograms = 20_000

// runPrograms runs generated programs against each mutant until the mutant is caught, and returns 1 if any mutant
// survives. If count is nonzero, it instead runs exactly count programs per mutant and prints how many catch it.
func runPrograms(first uint64, count int, only mutant.Name) (failed int) {
	for _, name := range programBugs {
		switch {
		case only != "" && only != "generated" && only != name:
		case count > 0:
			caught := 0
			for n := range uint64(count) {
				if catches(first+n, name) != nil {
					caught++
				}
			}
			fmt.Printf("%-34s caught by %d of %d programs\n", name, caught, count)
		case !huntWithPrograms(first, name):
			failed = 1
		}
	}
	return failed
}

func huntWithPrograms(first uint64, name mutant.Name) (caught bool) {
	for n := range uint64(mostPrograms) {
		if err := catches(first+n, name); err != nil {
			fmt.Printf("%-34s caught by program %-5d (seed %d): %.120s\n", name, n+1, first+n, strings.Join(strings.Fields(err.Error()), " "))
			return true
		}
	}
	fmt.Printf("%-34s NOT CAUGHT by %d programs\n", name, mostPrograms)
	return false
}

// catches runs the program generated from seed. It returns the program's error if it fails with the mutant but passes
// without it.
func catches(seed uint64, name mutant.Name) error {
	c := generate.ForMemory(seed)
	mutant.Set(name)
	err := c.Check()
	mutant.Set("")
	if !generate.Failed(err) || c.Check() != nil {
		return nil
	}
	return err
}
