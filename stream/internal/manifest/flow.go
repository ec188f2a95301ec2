package manifest

import (
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
)

// Flow is the graph of how records move between an app's topics. Its nodes are the topics that tasks and sinks read,
// by full name. Each maps to the topics directly downstream of it.
type Flow map[string][]string

// Flow returns the app's topic graph. It follows operators rather than sub-topologies, because sub-topologies can
// form a cycle even though no record ever loops, as in a foreign-key join.
func (d *Description) Flow() Flow {
	flow := Flow{}
	for _, t := range slices.Concat(d.Topics, d.Repartitions) {
		if t.Role == Source || d.Repartition(t.Topic) != nil {
			flow[t.Topic] = nil
		}
	}
	allUsers := d.AllUsers()
	users := func(o *Operator) []string { return allUsers[o.Name] }
	hasTopic := func(o *Operator) bool { return d.TopicOf(*o) != "" }
	for _, source := range d.Operators {
		from := d.TopicOf(source)
		if _, isRead := flow[from]; !isRead || source.Role == prop.Sink {
			continue
		}
		for _, o := range d.WalkUntil(users(&source), users, hasTopic) {
			if _, isRead := flow[d.TopicOf(*o)]; isRead {
				flow[from] = append(flow[from], d.TopicOf(*o))
			}
		}
	}
	return flow
}

// Stages returns the topics on the paths from one topic to the topics in to, or to any topic if to is nil. Stage 0 is
// from itself, and stage n holds the topics that are n hops away. The result is empty if there is no path.
//
// An app can read a topic that it writes, so the graph may have cycles. Stages never follows an edge back into from.
// It follows other cycles only up to the maximum length of an acyclic path.
func (f Flow) Stages(from string, to []string) (stages [][]string) {
	steps := []map[string]bool{{from: true}}
	reached := map[string]bool{from: true}
	for {
		next := map[string]bool{}
		for topic := range steps[len(steps)-1] {
			for _, result := range f[topic] {
				next[result] = true
				reached[result] = true
			}
		}
		delete(next, from)
		if len(next) == 0 || len(steps) >= len(reached) {
			break
		}
		steps = append(steps, next)
	}
	var later []string
	for _, step := range slices.Backward(steps) {
		later = slices.DeleteFunc(slices.Sorted(maps.Keys(step)), func(topic string) bool {
			leadsOn := slices.ContainsFunc(f[topic], func(result string) bool { return slices.Contains(later, result) })
			return to != nil && !slices.Contains(to, topic) && !leadsOn
		})
		if len(later) > 0 {
			stages = slices.Insert(stages, 0, later)
		}
	}
	return stages
}
