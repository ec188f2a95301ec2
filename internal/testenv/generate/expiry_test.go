package generate

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/testenv/model"
	"github.com/leatlog/leat/internal/testenv/slow"
)

// These are the arbitrary programs with a rebuild in which other operators see a table's rows expire.
func TestExpiryPrograms(t *testing.T) {
	const maxSteps = 14 // larger programs spend most of their time comparing plans
	withExpiry := func(seed uint64) Case {
		for random := rand.New(rand.NewPCG(seed, 8)); ; {
			candidate := random.Uint64()
			if !mayRebuild(candidate) || !showsExpiry(graphOf(memoryGenerator(candidate).p)) {
				continue
			}
			if c := ForMemory(candidate); c.Raises != 0 && len(c.Program) <= maxSteps {
				c.Stuck = seed%4 == 0
				return c
			}
		}
	}
	checkSeeds(t, withExpiry, slow.Rounds[uint64](5, 40))
}

func showsExpiry(g graph) bool {
	seesExpiry := func(id int) bool { return g.hasStore(id) || g.isStreamFunction(id) }
	return slices.ContainsFunc(g.all(g.isTable), func(id int) bool {
		return g.steps[id].TTL > 0 && slices.ContainsFunc(g.downstream(id), seesExpiry)
	})
}

func TestCutoverWithAnOverdueRow(t *testing.T) {
	check(t, Case{
		Partitions: 2, Tail: 500, Pace: 2, Schedule: 199866, Raises: 806,
		Program: model.Program{
			0: {Op: "From", Salt: 340},
			1: {Op: "GroupBy", In: []int{0}, Salt: 2},
			2: {Op: "Aggregate", In: []int{1}, Salt: 413, TTL: 1, Fold: "Count"},
			3: {Op: "Updates", In: []int{2}, Salt: 927},
			4: {Op: "GroupByKey", In: []int{3}, Salt: 843},
			5: {Op: "Aggregate", In: []int{4}, Salt: 885, Fold: "Mean", Windows: model.Windows{Kind: "Hopping", Size: 5, Advance: 5, OnClose: true}},
			6: {Op: "TopBy", In: []int{5}, Salt: 225, N: 3},
			7: {Op: "To", In: []int{6}, Salt: 832},
			8: {Op: "To", In: []int{0}, Salt: 655},
		},
		Input: []model.Event{
			{Key: "ab", Value: "v5", Time: 1265},
			{Key: "a", Value: "v6", Time: 1265},
			{Key: "e", Value: "v7", Time: 1267},
			{Key: "e", Value: "v8", Time: 1270},
			{Key: "a", Value: "v9", Time: 1270},
			{Key: "ab", Value: "v10", Time: 1270},
			{Key: "b", Value: "v11", Time: 1271},
		},
	})
}
