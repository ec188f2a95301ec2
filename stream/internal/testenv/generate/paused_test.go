package generate

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

// Each program also has a window with final results. Its drops show that the watermark has skipped a paused partition.
func TestUpdatingResultsEqualTheModelAfterPauses(t *testing.T) {
	slow.Extra(t)
	common := model.Program{
		0: {Op: "From"}, 1: {Op: "From"}, 2: {Op: "GroupBy", Salt: 2, In: []int{0}},
		3: {Op: "Aggregate", In: []int{2}, Fold: "Count", Windows: model.Windows{Kind: "Hopping", Size: 5, Advance: 5, OnClose: true}},
		4: {Op: "To", In: []int{3}},
	}
	count := func(in int, kind model.WindowKind, size, advance int64) model.Step {
		return model.Step{Op: "Aggregate", In: []int{in}, Fold: "Count", Grace: 2, Windows: model.Windows{Kind: kind, Size: size, Advance: advance}}
	}
	regrouped := model.Step{Op: "GroupBy", Salt: 3, In: []int{0}}
	for name, steps := range map[string]model.Program{
		"combined": {regrouped, count(5, "Hopping", 10, 5)},
		"sessions": {regrouped, count(5, "Session", 4, 0)},
		"sliding":  {regrouped, count(5, "Sliding", 6, 0)},
		"by key":   {{Op: "Merge", In: []int{0, 1}}, {Op: "GroupByKey", In: []int{5}}, count(6, "Session", 4, 0)},
		"calls":    {{Op: "Async", In: []int{0}}, {Op: "GroupBy", Salt: 3, In: []int{5}}, count(6, "Hopping", 5, 5)},
		"join":     {{Op: "JoinStreams", In: []int{0, 1}, Before: 6, After: 9, Grace: 2}},
		"windows after a join": {
			{Op: "SelectKey", Salt: 4, In: []int{1}}, {Op: "Repartition", In: []int{5}},
			{Op: "JoinStreams", In: []int{0, 6}, Before: 6, After: 9, Grace: 2},
			{Op: "GroupBy", Salt: 3, In: []int{7}}, count(8, "Hopping", 5, 5),
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			program := slices.Concat(common, steps)
			program = append(program, model.Step{Op: "To", In: []int{len(program) - 1}}, model.Step{Op: "To", In: []int{1}})
			counted := 0
			for seed := range slow.Rounds[uint64](10, 300) {
				c := Case{Partitions: 3, Tail: 30, Pace: schedule.Paused, Schedule: 1 + seed, Program: program}
				random := rand.New(rand.NewPCG(seed, 0))
				for n := range int64(60) {
					c.Input = append(c.Input, model.Event{
						Source: random.IntN(2), Key: model.Keys[random.IntN(3)], Value: fmt.Sprint("v", n), Time: 1000 + 2*n - random.Int64N(8),
					})
				}
				if c.inAnyOrder()[len(program)-2] == unknown {
					t.Fatal("the results wouldn't be compared")
				}
				if err := c.Check(); errors.Is(err, ErrCounted) {
					counted++
				} else if err != nil {
					t.Errorf("seed %d: %v", seed, err)
				}
			}
			if counted == 0 {
				t.Error("no pause has let a record miss its turn")
			}
		})
	}
}

// The rebuild takes over a record that is in flight from a partition that was idle. It must not close that record's window before
// the serving program has, or no correction would emit it.
func TestRebuildKeepsTheWindowsOfAnIdlePartition(t *testing.T) {
	check(t, Case{
		Partitions: 3, Tail: 500, Pace: schedule.Paused, Schedule: 572991, Raises: 598,
		Program: model.Program{
			0: {Op: "From", Salt: 671, How: model.How{Scattered: true}},
			1: {Op: "From", Salt: 785, How: model.How{Quiet: true}},
			2: {Op: "GroupBy", In: []int{1}, Salt: 186},
			3: {Op: "Aggregate", In: []int{2}, Salt: 568, Fold: "Count", Windows: model.Windows{Kind: "Hopping", Size: 5, Advance: 5}},
			4: {Op: "To", In: []int{0}, Salt: 251},
			5: {Op: "To", In: []int{3}, Salt: 355},
		},
		Input: []model.Event{
			{Source: 1, Partition: 1, Key: "a", Value: "v11", Time: 1045},
			{Source: 1, Partition: 1, Key: "a", Time: 1076},
			{Source: 1, Value: "v17", Time: 1097},
			{Key: "e", Value: "v20", Time: 1108},
			{Source: 1, Partition: 2, Key: "e", Value: "v21", Time: 1108},
		},
	})
}
