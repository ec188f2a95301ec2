package generate

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

// Few generated programs make a rebuild read an added source, so these all have a keyed output that asks for it.
func TestPreloadedTablePrograms(t *testing.T) {
	checkSeeds(t, withPreloadedTable, slow.Rounds[uint64](20, 200))
}

// withPreloadedTable returns a case in which a deploy adds a table, and writes its updates through some stateless steps.
func withPreloadedTable(seed uint64) Case {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 73)), unit: 1}
	after := func(op model.Op, inputs ...int) int { return g.push(model.Step{Op: op, In: inputs}) }
	added := after(model.From)
	table := g.push(model.Step{Op: model.ToTable, In: []int{added}, How: model.How{Added: true}})
	updates := after(model.Updates, table)
	last := updates
	for range g.IntN(3) {
		last = after(pick(g, model.Filter, model.MapValues, model.FlatMapValues, model.SelectKey, model.Repartition), last)
	}
	after(model.To, last)
	existing := after(model.From)
	after(model.To, existing)
	keyed := after(model.To, after(model.Merge, updates, existing))
	for id := range g.p {
		g.p[id].How.Form = 0
	}
	g.p[keyed].How.Form = 1

	c := Case{Program: g.p, Partitions: pick[int32](g, 1, 2), Tail: 1, Schedule: seed, Pace: pick(g, schedule.Backlog, schedule.Live)}
	for i := range 30 {
		e := model.Event{Source: pick(g, added, added, existing), Key: pick(g, "a", "b", "c", "d"), Time: int64(1000 + 10*i)}
		if !g.oneIn(6) {
			e.Value = fmt.Sprint("v", i)
		}
		c.Input = append(c.Input, e)
	}
	return c
}
