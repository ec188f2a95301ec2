package pass

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// mergeRepartitions merges repartitions with the same name and input.
func mergeRepartitions(g *graph.Graph) []Problem {
	type declaration struct {
		name, formerly, inputs string
		partitions             int32
	}
	first := map[declaration]int{}
	for _, n := range g.Nodes {
		if n.Role != prop.Repartition {
			continue
		}
		d := declaration{n.Name, n.Formerly, fmt.Sprint(n.Inputs), n.Partitions}
		if earlier, isRepeated := first[d]; isRepeated {
			g.Merge(n.ID, earlier)
		} else {
			first[d] = n.ID
		}
	}
	return nil
}

// repartitionSources inserts a repartition after each source with a custom partitioner, for the readers that lead to
// a keyed operator. Any readers declared between those also move, so that readers still receive each record in
// declaration order. The repartition topic is named after the source's topic, which no other source reads.
func repartitionSources(g *graph.Graph) []Problem {
	var problems []Problem
	keyed := newKeyedPaths(g)
	repartitions := repartitionsByName(g)
	for _, source := range g.Order() {
		if source.Role != prop.Source || source.Partitioner == "" {
			continue
		}
		readers := g.Readers(source.ID)
		for len(readers) > 0 && !keyed.leadsToKeyed(readers[0]) {
			readers = readers[1:]
		}
		for len(readers) > 0 && !keyed.leadsToKeyed(readers[len(readers)-1]) {
			readers = readers[:len(readers)-1]
		}
		if len(readers) == 0 {
			continue
		}
		const instead = "or add a Repartition(\"...\") with its own name after the source"
		if complaint := nameComplaint(source.Topic, state.MaxNameLength); complaint != "" {
			problems = append(problems, At(source, fmt.Sprintf(
				"its records go through a repartition topic named after topic %q, whose name %s, %s", source.Topic, complaint, instead)))
			continue
		}
		if other := repartitions[source.Topic]; other != nil {
			problems = append(problems, At(other, fmt.Sprintf(
				"its repartition topic would collide with the one for source %q, which is named after topic %q: give this %s another name, %s",
				source.Name, source.Topic, other.Kind, instead)))
			continue
		}
		g.Insert(source.ID, readers, graph.Node{
			Name: source.Name + ".repartition", Kind: graph.Repartition, Properties: graph.Repartitions, Topic: source.Topic, DeadLetter: source.DeadLetter,
		})
	}
	return problems
}

// keyedPaths finds the nodes that lead to a keyed operator. Unlike a walk.Memo, it can forget the answers that a change of
// the graph has outdated.
type keyedPaths struct {
	g     *graph.Graph
	known map[int]bool
}

func newKeyedPaths(g *graph.Graph) keyedPaths { return keyedPaths{g, map[int]bool{}} }

// leadsToKeyed reports whether a node's records reach a keyed operator without being re-keyed or repartitioned.
func (k keyedPaths) leadsToKeyed(id int) bool {
	n := k.g.Nodes[id]
	if n.NeedsKey() {
		return true
	}
	if n.Role == prop.Repartition || n.ChangesKey() {
		return false
	}
	leads, isKnown := k.known[id]
	if !isKnown {
		leads = slices.ContainsFunc(k.g.Readers(id), k.leadsToKeyed)
		k.known[id] = leads
	}
	return leads
}

// forget must be called for a node whose readers change.
func (k keyedPaths) forget(id int) {
	if _, isKnown := k.known[id]; isKnown {
		delete(k.known, id)
		for _, input := range k.g.Nodes[id].Inputs {
			k.forget(input)
		}
	}
}

// repartitionsByName returns the first operator that has or can get a repartition topic, for each name of such a topic.
func repartitionsByName(g *graph.Graph) map[string]*graph.Node {
	byName := map[string]*graph.Node{}
	for _, n := range slices.Backward(g.Order()) {
		if n.Durable && (n.Role == prop.Grouping || n.Role == prop.Repartition) {
			byName[n.DurableName()] = n
		}
	}
	return byName
}

// trackKeys sets KeyChangedBy. Records are known to be partitioned by key when they leave a source (see
// repartitionSources), a repartition or a keyed operator.
func trackKeys(g *graph.Graph) []Problem {
	for _, n := range g.Order() {
		n.KeyChangedBy = graph.None
		switch {
		case n.Role == prop.Repartition || n.NeedsKey():
			continue
		case n.ChangesKey():
			n.KeyChangedBy = n.ID
			continue
		}
		for _, input := range n.Inputs {
			if by := g.Nodes[input].KeyChangedBy; by != graph.None {
				n.KeyChangedBy = by
				break
			}
		}
	}
	return nil
}

// insertRepartitions inserts a repartition after each grouping that feeds re-keyed records to a keyed operator. If
// re-keyed records reach a keyed operator without a grouping, it reports a problem.
func insertRepartitions(g *graph.Graph) []Problem {
	var problems []Problem
	scattered := map[int]bool{}
	for _, n := range g.Order() {
		if !n.NeedsKey() {
			continue
		}
		for _, input := range n.Inputs {
			group := g.Nodes[input]
			if group.KeyChangedBy == graph.None || scattered[input] {
				continue
			}
			scattered[input] = true
			if group.Role != prop.Grouping {
				problems = append(problems, At(n, fmt.Sprintf(
					"it works by key, but %q changed the keys, so a repartition topic is needed before it: Repartition(\"...\")",
					g.Nodes[group.KeyChangedBy].Name)))
			}
		}
	}
	if len(problems) > 0 {
		return problems
	}
	for _, group := range g.Order() {
		if !scattered[group.ID] {
			continue
		}
		g.Insert(group.ID, g.Readers(group.ID), graph.Node{
			Name: group.Name + ".repartition", Kind: graph.Repartition, Properties: graph.Repartitions,
			Topic: group.DurableName(), Formerly: group.Formerly, Partitions: group.Partitions, DeadLetter: group.DeadLetter,
		})
	}
	return trackKeys(g)
}

// trackLag sets Lags on the nodes that receive records during cache flushes.
func trackLag(g *graph.Graph) []Problem {
	for _, n := range g.Order() {
		n.Lags = slices.ContainsFunc(n.Flows(), func(input int) bool {
			before := g.Nodes[input]
			mayCache := before.Store != nil && before.Past != prop.OwnResults // a Distinct forwards each record at once
			return before.Role != prop.Repartition && (before.Lags || mayCache)
		})
		if len(n.Flows()) == 0 && n.Lookups > 0 {
			n.Lags = g.Nodes[n.Inputs[0]].Lags // a side output receives records whenever its operator does
		}
	}
	return nil
}
