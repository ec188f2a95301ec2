package generate

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/leatlog/leat/internal/testenv/slow"
	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/stream/internal/testenv/schedule"
)

// An app has one table, and a deploy adds a whole program whose sources have a backlog. Joins with that table put the added
// operators into tasks that are far ahead in event time. That must not change the results of the steps that don't use the table.
func TestAddedSourcePrograms(t *testing.T) {
	checkSeeds(t, withAddedSources, slow.Rounds[uint64](10, 100))
}

func withAddedSources(seed uint64) Case {
	const maxSteps = 12 // larger programs spend most of their time comparing plans
	for random := rand.New(rand.NewPCG(seed, 72)); ; {
		candidate := random.Uint64()
		if len(memoryGenerator(candidate).p) > maxSteps {
			continue
		}
		c := ForMemory(candidate)
		if !canBeAddedWhole(c) {
			continue
		}
		c.Raises = 0
		added := len(c.Program)
		for id := range c.Program {
			how := &c.Program[id].How
			how.Added = true
			how.Partitions = min(how.Partitions, 1) // an input with more partitions than the table would need a rescale
		}
		g := &generator{Rand: random, unit: 1, p: c.Program}
		source := g.push(model.Step{Op: model.From})
		table := g.servingTable(source)
		joins := 0
		mostJoins := pick(g, 1, 1, 3)
		for _, id := range random.Perm(added) {
			if joins < mostJoins && g.tryJoin(id, source, table) {
				joins++
			}
		}
		for _, e := range slices.Clone(c.Input) {
			if !hasWrongDate(e.Value) {
				e.Source = source
				c.Input = append(c.Input, e)
			}
		}
		c.Program = g.p
		if joins > 0 && c.IsCheap() {
			return c
		}
	}
}

// canBeAddedWhole has the conditions of [Case.addLife]. It also rejects producers that pause, because their results often can't
// be compared after a deploy.
func canBeAddedWhole(c Case) bool {
	return c.Pace != schedule.Paused && !slices.ContainsFunc(c.Program, func(s model.Step) bool {
		return s.Op == model.Cut || (s.Disorder > 0 && c.Pace != schedule.Backlog)
	})
}

// servingTable adds a table of a source's records, with an output. The table may have timers, or follow a repartition.
func (g *generator) servingTable(source int) int {
	table := model.Step{Op: model.ToTable, In: []int{source}, TTL: g.sometimes(3, 8, 25)}
	if g.oneIn(3) {
		table.In = []int{g.push(model.Step{Op: model.Repartition, In: []int{source}})}
	}
	id := g.push(table)
	g.push(model.Step{Op: model.To, In: []int{id}})
	return id
}

// tryJoin joins a step with a table, or merges it with the table's source, and writes the results. It does nothing if the program
// would be invalid.
func (g *generator) tryJoin(id, source, table int) bool {
	before := len(g.p)
	join := model.Step{Op: model.JoinTable, In: []int{id, table}}
	if shapes(g.p)[id].kind == aTable {
		join.Op = pick(g, model.JoinTables, model.JoinTables, model.JoinForeign)
	} else if g.oneIn(2) { // this shares a task too, but needs no order
		join = model.Step{Op: model.Merge, In: []int{id, source}}
	}
	g.push(model.Step{Op: model.To, In: []int{g.push(join)}})
	if shapes(g.p) == nil {
		g.p = g.p[:before]
	}
	return len(g.p) > before
}
