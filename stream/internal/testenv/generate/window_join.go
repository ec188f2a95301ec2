package generate

import (
	"math/rand/v2"
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/topology"
)

// addWindowJoins joins some of the final window results with a new table in the same windows, and sometimes joins the result
// again. It has its own random numbers, so the rest of a seed's program doesn't depend on it.
func (g *generator) addWindowJoins(seed uint64) {
	if slices.ContainsFunc(g.p, func(s model.Step) bool { return s.Op == model.Cut }) {
		return
	}
	random := &generator{Rand: rand.New(rand.NewPCG(seed, 73)), unit: g.unit}
	for id := 0; id < len(g.p) && len(g.p) < 16; id++ {
		from := shapes(g.p)[id]
		if from.kind != aWindowedTable || !hasFinalSharedWindows(from.windows) || !random.oneIn(3) {
			continue
		}
		random.p = slices.Clone(g.p)
		random.joinWindows(id, from.windows)
		if shapes(random.p) != nil {
			g.p = random.p
		}
	}
}

// joinWindows adds a partner for a step, their join, and an output.
func (g *generator) joinWindows(id int, w model.Windows) {
	partner := model.Step{Op: model.MapRows, In: []int{id}}
	if !g.oneIn(5) {
		partner = g.aggregate(true)
		partner.Windows = w
	}
	s := model.Step{Op: model.JoinWindows, In: []int{id, g.push(partner)}, Left: !g.oneIn(3)}
	s.Outer = s.Left && g.oneIn(2)
	if g.oneIn(2) {
		slices.Reverse(s.In)
	}
	last := g.push(s)
	if g.oneIn(2) {
		next := pick(g, model.Step{Op: model.FilterTable}, model.Step{Op: model.Updates}, model.Step{Op: model.DropWindow}, model.Step{Op: model.Top, N: 2})
		next.In = []int{last}
		last = g.push(next)
	}
	if g.p[last].Op == model.DropWindow {
		last = g.push(model.Step{Op: model.GroupBy, In: []int{last}})
		last = g.push(model.Step{Op: model.Aggregate, In: []int{last}, Fold: model.Chain, Windows: w})
	}
	g.push(model.Step{Op: model.To, In: []int{last}, How: model.How{Sink: g.oneIn(10)}})
}

func (s *step) joinWindows(in, other *windowedTable) *windowedTable {
	opts := storeOptions[topology.StoreOption](s)
	switch {
	case s.Outer:
		return in.OuterJoin(s.name, other, s.outerJoin, opts...)
	case s.Left:
		return in.LeftJoin(s.name, other, s.leftJoin, opts...)
	}
	return in.Join(s.name, other, s.join, opts...)
}
