package generate

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

// Few generated programs have no state, and those are short. This one sorts its input, and again after a repartition, so
// duplicates meet records that wait for their turn.
func TestAtLeastOnceLosesNothingInCrashes(t *testing.T) {
	slow.Extra(t)
	g := &generator{Rand: rand.New(rand.NewPCG(1, 1)), unit: 1, p: model.Program{
		{Op: model.From, Disorder: 10},
		{Op: model.FlatMap, In: []int{0}},
		{Op: model.Repartition, In: []int{1}},
		{Op: model.InOrder, In: []int{2}},
		{Op: model.To, In: []int{3}},
	}}
	for _, pace := range []schedule.Pace{schedule.Backlog, schedule.Live} {
		c := Case{Program: g.p, Input: g.input(), Partitions: 3, Tail: 30, Pace: pace, Schedule: 1}
		plans, err := c.plans()
		if err != nil || slices.ContainsFunc(plans, needsTransactions) {
			t.Fatalf("the program must build and have no state: %v", err)
		}
		check(t, c)
	}
}
