package plan

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// FlowOrder returns the sub-topology ids in topological order: a repartition topic's writers come before its reader,
// unless they form a cycle.
func (p *Physical) FlowOrder() (order []int) {
	writers := map[string][]int{}
	for _, s := range p.SubTopologies {
		for _, sink := range s.Sinks {
			if sink.Internal {
				writers[sink.Name] = append(writers[sink.Name], s.ID)
			}
		}
	}
	seen := map[int]bool{}
	var visit func(id int)
	visit = func(id int) {
		if seen[id] {
			return
		}
		seen[id] = true
		var before []int
		for _, source := range p.SubTopologies[id].Sources {
			if source.Internal {
				before = append(before, writers[source.Name]...)
			}
		}
		slices.Sort(before)
		for _, writer := range before {
			visit(writer)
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
	_, stages = p.writersOfTopics(app, false).upstream(last, through)
	return stages
}

// BeforeClock returns the stages that earlier input must pass before it has reached a sub-topology. Unlike
// [Physical.Upstream], it omits the sub-topology's own stage, and also follows the topics of permanent stores, such as an
// entity's events.
//
// A cycle has no first stage. If n sub-topologies are in a cycle or downstream of one, a record can pass them in any order. So they
// form n stages, each with all of their topics. The record has then been once around the cycle. Further laps aren't waited for,
// because they might never end. The stages upstream of the cycle occur only once, because each repetition would add their lag again.
func (p *Physical) BeforeClock(app string, sub int) (stages [][]string) {
	writers := p.writersOfTopics(app, true)
	order, topics := writers.upstream(sub, func(Source) bool { return true })
	isPassed := map[int]bool{}
	var looping []string
	for i, id := range order {
		isPending := func(writer int) bool {
			if writer == id {
				return !p.isEntityWithoutLoop(topics[i])
			}
			return !isPassed[writer]
		}
		if slices.ContainsFunc(topics[i], func(topic string) bool { return slices.ContainsFunc(writers.of[topic], isPending) }) {
			looping = append(looping, topics[i]...)
			continue
		}
		isPassed[id] = true
		stages = append(stages, topics[i])
	}
	if isPassed[sub] {
		return stages[:len(stages)-1]
	}
	return append(stages, slices.Repeat([][]string{looping}, len(order)-len(stages))...)
}

// isEntityWithoutLoop reports whether a stage is an entity that doesn't send commands or events to its own keys. Every entity
// writes its own commands topic, but most only send themselves ticks and call results.
func (p *Physical) isEntityWithoutLoop(stage []string) bool {
	for _, e := range p.Entities {
		if slices.Equal(stage, []string{entityinfo.Commands.Of(e.Name)}) {
			return !slices.ContainsFunc(e.Types, func(t entityinfo.Type) bool { return t.From == e.Name })
		}
	}
	return false
}

// topicWriters indexes the sub-topologies of a plan by the full names of the topics that they write.
type topicWriters struct {
	p   *Physical
	app string
	of  map[string][]int
}

// writersOfTopics returns the index. If viaStores is set, it includes the topics of permanent stores.
func (p *Physical) writersOfTopics(app string, viaStores bool) topicWriters {
	w := topicWriters{p, app, map[string][]int{}}
	for _, s := range p.SubTopologies {
		for _, sink := range s.Sinks {
			w.of[sink.FullName(app)] = append(w.of[sink.FullName(app)], s.ID)
		}
		for _, store := range s.Stores {
			if viaStores && store.Topic != "" {
				w.of[store.Topic] = append(w.of[store.Topic], s.ID)
			}
		}
	}
	return w
}

// upstream returns the stages as [Physical.Upstream] does, and each stage's sub-topology.
func (w topicWriters) upstream(last int, through func(Source) bool) (subs []int, stages [][]string) {
	seen := make([]bool, len(w.p.SubTopologies))
	var visit func(id int)
	visit = func(id int) {
		seen[id] = true
		var topics []string
		var writers []int
		for _, source := range w.p.SubTopologies[id].Sources {
			if !source.Redrive && (id != last || through(source)) {
				topic := source.FullName(w.app)
				topics = append(topics, topic)
				writers = append(writers, w.of[topic]...)
			}
		}
		slices.Sort(writers)
		for _, writer := range writers {
			if !seen[writer] {
				visit(writer)
			}
		}
		subs = append(subs, id)
		stages = append(stages, topics)
	}
	visit(last)
	return subs, stages
}
