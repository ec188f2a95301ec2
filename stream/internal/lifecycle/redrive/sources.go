package redrive

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
)

// WithSources returns a copy of the plan in which every source that can produce dead letters is paired with a redrive
// source. [Run] writes the letters to the redrive source's topic, which need not exist yet.
func WithSources(p *plan.Physical, app string) *plan.Physical {
	out := *p
	out.SubTopologies = slices.Clone(p.SubTopologies)
	for i := range out.SubTopologies {
		s := &out.SubTopologies[i]
		if !slices.ContainsFunc(s.Sinks, func(sink plan.Sink) bool { return sink.DeadLetter }) {
			continue
		}
		sources := slices.Clone(s.Sources)
		for _, source := range s.Sources {
			sources = append(sources, plan.Source{
				Topic: plan.Topic{Name: plan.RedriveTopic(app, source.FullName(app))}, Operator: source.Operator,
				Redrive: true,
			})
		}
		s.Sources = sources
	}
	return &out
}
