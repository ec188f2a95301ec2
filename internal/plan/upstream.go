package plan

import (
	"slices"
)

// FlowOrder returns the sub-topology ids in topological order: a repartition topic's writers come before its reader,
// unless they form a cycle.
func (p *Physical) FlowOrder() (order []int) {
	seen := map[int]bool{}
	var visit func(id int)
	visit = func(id int) {
		if seen[id] {
			return
		}
		seen[id] = true
		feeds := func(sink Sink) bool {
			readsSink := func(s Source) bool { return s.Internal && s.Name == sink.Name }
			return sink.Internal && slices.ContainsFunc(p.SubTopologies[id].Sources, readsSink)
		}
		for _, s := range p.SubTopologies {
			if slices.ContainsFunc(s.Sinks, feeds) {
				visit(s.ID)
			}
		}
		order = append(order, id)
	}
	for id := range p.SubTopologies {
		visit(id)
	}
	return order
}

// Upstream returns the full names of the topics whose records can reach sub-topology last, grouped by the sub-topology
// that reads them. The groups run from upstream to downstream. through selects which of last's own sources to follow.
func (p *Physical) Upstream(app string, last int, through func(Source) bool) (stages [][]string) {
	seen := map[int]bool{}
	var visit func(id int)
	visit = func(id int) {
		seen[id] = true
		var topics []string
		for _, source := range p.SubTopologies[id].Sources {
			if !source.Redrive && (id != last || through(source)) {
				topics = append(topics, source.FullName(app))
			}
		}
		feeds := func(sink Sink) bool { return slices.Contains(topics, sink.FullName(app)) }
		for _, s := range p.SubTopologies {
			if !seen[s.ID] && slices.ContainsFunc(s.Sinks, feeds) {
				visit(s.ID)
			}
		}
		stages = append(stages, topics)
	}
	visit(last)
	return stages
}
