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
	return p.writersOfTopics(app, false).upstream(last, through)
}

// BeforeClock returns the stages that earlier input must pass before it has reached a sub-topology. Unlike
// [Physical.Upstream], it omits the sub-topology's own stage, and also follows the topics of permanent stores, such as an
// entity's events.
//
// A cycle has no first stage. A record can pass its n sub-topologies in any order, so there are n stages, each with all
// topics. The record has then been once around the cycle. Further laps aren't waited for, because they might never end.
func (p *Physical) BeforeClock(app string, sub int) [][]string {
	stages := p.writersOfTopics(app, true).upstream(sub, func(Source) bool { return true })
	topics := slices.Concat(stages...)
	inputs := p.inputs()
	mayLoop := slices.ContainsFunc(topics, func(topic string) bool { return inputs[topic] != nil && inputs[topic].Feedback })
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

func (w topicWriters) upstream(last int, through func(Source) bool) (stages [][]string) {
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
		stages = append(stages, topics)
	}
	visit(last)
	return stages
}
