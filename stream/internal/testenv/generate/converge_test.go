package generate

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

// A pause of a producer lets records miss their turn. Few random programs have that together with the shapes below, so these get many schedules.
func TestJoinsOfTablesEndRightAfterRecordsOutOfOrder(t *testing.T) {
	slow.Extra(t)
	tables := model.Program{0: {Op: "From"}, 1: {Op: "ToTable", In: []int{0}}, 2: {Op: "From"}, 3: {Op: "ToTable", In: []int{2}}}
	for name, steps := range map[string]model.Program{
		"foreign key": {
			{Op: "JoinForeign", Salt: 2, In: []int{1, 3}},
			{Op: "To", In: []int{4}},
		},
		"foreign key of a copy": {
			{Op: "JoinForeign", Salt: 2, In: []int{1, 1}, Left: true},
			{Op: "To", In: []int{4}},
		},
		"join with a copy": {
			{Op: "JoinForeign", Salt: 2, In: []int{1, 3}},
			{Op: "JoinTables", In: []int{4, 1}},
			{Op: "Regroup", In: []int{5}, Fold: "Total"},
			{Op: "To", In: []int{5}},
			{Op: "To", In: []int{6}},
		},
		"join with a copy before a topic": {
			{Op: "JoinForeign", Salt: 2, In: []int{1, 3}},
			{Op: "JoinTables", In: []int{4, 1}},
			{Op: "Updates", In: []int{5}},
			{Op: "Repartition", In: []int{6}},
			{Op: "ToTable", In: []int{7}},
			{Op: "To", In: []int{8}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			counted := 0
			for seed := range slow.Rounds[uint64](10, 300) {
				c := Case{Partitions: 3, Pace: schedule.Paused, Schedule: 1 + seed, Program: append(tables[:4:4], steps...)}
				random := rand.New(rand.NewPCG(seed, 0))
				for n := range int64(12) {
					e := model.Event{Source: 2 * random.IntN(2), Key: model.Keys[random.IntN(3)], Time: 1000 + n}
					if random.IntN(8) > 0 {
						e.Value = fmt.Sprint("v", seed, "-", n)
					}
					c.Input = append(c.Input, e)
				}
				if err := c.Check(); errors.Is(err, ErrCounted) {
					counted++
				} else if err != nil {
					t.Errorf("seed %d: %v", seed, err)
				}
			}
			if counted == 0 {
				t.Error("no record was out of order")
			}
		})
	}
}
