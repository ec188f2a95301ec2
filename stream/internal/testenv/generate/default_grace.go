package generate

import (
	"math/rand/v2"
	"time"

	"github.com/leatlog/leat/stream/internal/testenv/model"
)

// defaultGrace is what the documentation promises for a window or a stream join that names no grace period.
const defaultGrace = 10_000

// WithDefaultGraces returns a case in which some windows or stream joins have the default grace period. Its unit of time is a
// second, so the input's disorder falls on both sides of that period.
func WithDefaultGraces(seed uint64) Case {
	for random := rand.New(rand.NewPCG(seed, 79)); ; {
		g := &generator{Rand: random, unit: time.Second.Milliseconds(), start: time.Date(2024, 3, 20, 0, 0, 0, 0, time.UTC).UnixMilli()}
		g.program()
		hasDefault := false
		for id := range g.p {
			if grace, isKnown := defaultGraceOf(g.p, id); isKnown && hasGrace(g.p[id]) {
				g.p[id].Grace = grace
				hasDefault = hasDefault || grace > 0
			}
		}
		if hasDefault {
			return g.finish(seed)
		}
	}
}

func hasGrace(s model.Step) bool {
	return s.Op == model.JoinStreams || (s.Op == model.Aggregate && s.Windows.Kind != "")
}

// defaultGraceOf returns the grace period that a step has if it names none. It follows only the plain paths to a source or
// to another window, and otherwise reports that it doesn't know.
func defaultGraceOf(p model.Program, id int) (grace int64, isKnown bool) {
	isKnown = true
	for _, in := range p[id].In {
		s := p[in]
		switch {
		case s.Op == model.From:
			return defaultGrace, true
		case hasGrace(s):
		case len(s.In) != 1 || s.Op == model.Side || s.Op == model.Cut || s.Op == model.Process:
			isKnown = false
		default:
			upstream, isKnownUpstream := defaultGraceOf(p, in)
			if upstream > 0 {
				return upstream, true
			}
			isKnown = isKnown && isKnownUpstream
		}
	}
	return 0, isKnown
}

// namesGrace reports whether the step must call Grace. It relies on the default wherever that is the model's grace period.
func (s *step) namesGrace() bool {
	grace, isKnown := defaultGraceOf(s.Program, s.id)
	return !isKnown || grace != s.Grace || s.How.RepeatIn
}
