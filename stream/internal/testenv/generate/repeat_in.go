package generate

import (
	"math/rand/v2"
	"slices"

	"github.com/leatlog/leat/stream/internal/testenv/model"
	"github.com/leatlog/leat/topology"
)

// addRepetitions repeats some of the aggregations in fixed windows, sometimes over several levels. It has its own random numbers, so
// the rest of a seed's program doesn't depend on it.
func (g *generator) addRepetitions(seed uint64) {
	random := &generator{Rand: rand.New(rand.NewPCG(seed, 71)), unit: g.unit}
	for id := 0; id < len(g.p); id++ {
		w := g.p[id].Windows
		switch w.Kind {
		case model.Hopping:
			w.Advance *= pick[int64](random, 2, 3, 6)
			w.Size = w.Advance * pick[int64](random, 1, 1, 1, 2)
		case model.Days:
			w.Kind = pick(random, model.Weeks, model.Months)
		default:
			continue
		}
		if !random.oneIn(3) {
			continue
		}
		longer := g.p[id].RepeatIn(w, random.span(0, 0, 4, 15))
		extended := slices.Concat(g.p, model.Program{longer, {Op: model.To, In: []int{len(g.p)}}})
		if shapes(extended) != nil {
			g.p = extended
		}
	}
}

// repeatedFrom returns the step whose aggregation step id repeats. If the shrinker has removed or changed that step, it
// returns false, and the aggregation is built without RepeatIn.
func repeatedFrom(p model.Program, id int) (shorter int, found bool) {
	s := p[id]
	if !s.How.RepeatIn {
		return 0, false
	}
	for other, o := range slices.Backward(p[:id]) {
		sameFunction := o.Fold == s.Fold && o.Salt == s.Salt && o.Fails == s.Fails
		sameOptions := o.How.Form == s.How.Form && o.How.AnyOrder == s.How.AnyOrder && o.Windows.OnClose == s.Windows.OnClose
		if slices.Equal(o.In, s.In) && sameFunction && sameOptions && o.Grace <= s.Grace {
			return other, true
		}
	}
	return 0, false
}

// repeatIn builds an aggregation with RepeatIn. It omits the options that RepeatIn inherits from the shorter windows, so
// that inheritance is tested.
func (s *step) repeatIn(shorter int) {
	w := s.windows()
	if s.Grace == s.Program[shorter].Grace {
		w = w.Grace(0)
	}
	var opts []topology.WindowOption
	if s.How.Version > 0 {
		opts = append(opts, s.version())
	}
	if from := s.built[shorter]; from.windowedNumbers != nil {
		s.windowedNumbers = from.windowedNumbers.repeatIn(s.name, w, opts)
	} else {
		s.windowedRows = from.windowedRows.RepeatIn(s.name, w, opts...)
	}
}
