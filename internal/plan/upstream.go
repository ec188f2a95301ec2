package plan

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/state"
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
	return p.upstream(app, last, through, false)
}

// BeforeClock returns the stages that earlier input must pass before it has reached a sub-topology. Unlike
// [Physical.Upstream], it omits the sub-topology's own stage, and also follows the topics of permanent stores, such as an
// entity's events.
//
// A cycle has no first stage. A record can pass its n sub-topologies in any order, so there are n stages, each with all
// topics. The record has then been once around the cycle. Further laps aren't waited for, because they might never end.
func (p *Physical) BeforeClock(app string, sub int) [][]string {
	stages := p.upstream(app, sub, func(Source) bool { return true }, true)
	topics := slices.Concat(stages...)
	mayLoop := slices.ContainsFunc(topics, func(topic string) bool { return p.Input(topic) != nil && p.Input(topic).Feedback })
	for _, e := range p.Entities { // every entity writes its own commands topic, but most only send themselves ticks and call results
		if slices.Equal(topics, []string{entityinfo.Commands.Of(e.Name)}) {
			mayLoop = slices.ContainsFunc(e.Types, func(t entityinfo.Type) bool { return t.From == e.Name })
		}
	}
	if mayLoop {
		return slices.Repeat([][]string{topics}, len(stages))
	}
	return stages[:len(stages)-1]
}

func (p *Physical) upstream(app string, last int, through func(Source) bool, viaStores bool) (stages [][]string) {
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
		isRead := func(store state.Spec) bool { return viaStores && slices.Contains(topics, store.Topic) }
		for _, s := range p.SubTopologies {
			if !seen[s.ID] && (slices.ContainsFunc(s.Sinks, feeds) || slices.ContainsFunc(s.Stores, isRead)) {
				visit(s.ID)
			}
		}
		stages = append(stages, topics)
	}
	visit(last)
	return stages
}
