package pass

import (
	"fmt"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/topology/internal/graph"
)

// fuse sets Chain. A node belongs to the chain of its input if it has only one, and there is no
// topic or store between them.
func fuse(g *graph.Graph) []Problem {
	for _, n := range g.Order() {
		n.Chain = n.ID
		if len(n.Inputs) != 1 || n.Store != nil {
			continue
		}
		if before := g.Nodes[n.Inputs[0]]; before.Role != prop.Repartition {
			n.Chain = before.Chain
		}
	}
	return nil
}

// split finds the parts of the graph that are connected without a repartition topic. It numbers
// them in the order of their first source.
func split(g *graph.Graph) []Problem {
	parts := walk.NewUnion(len(g.Nodes))
	order := g.Order()
	for _, n := range order {
		for _, input := range n.Inputs {
			if g.Nodes[input].Role != prop.Repartition {
				parts.Join(n.ID, input)
			}
		}
	}
	// All readers of a repartition topic are in one sub-topology, because an app reads each topic once.
	for _, n := range order {
		if n.Role == prop.Repartition {
			readers := g.Readers(n.ID)
			for _, reader := range readers {
				parts.Join(readers[0], reader)
			}
		}
	}
	for sink, first := range firstRelayed(g) {
		parts.Join(first.ID, sink)
	}
	numbers := map[int]int{}
	number := func(id int) int {
		root := parts.Find(id)
		if _, known := numbers[root]; !known {
			numbers[root] = len(g.SubTopologies)
			g.SubTopologies = append(g.SubTopologies, graph.SubTopology{})
		}
		return numbers[root]
	}
	for _, n := range order {
		n.SubTopology = number(n.ID)
		s := &g.SubTopologies[n.SubTopology]
		s.Nodes = append(s.Nodes, n.ID)
		switch n.Role {
		case prop.Source:
			s.Sources = append(s.Sources, n.ID)
		case prop.Sink:
			s.Sinks = append(s.Sinks, n.ID)
		case prop.Repartition:
			s.Sinks = append(s.Sinks, n.ID)
			if readers := g.Readers(n.ID); len(readers) > 0 {
				reading := number(readers[0])
				g.SubTopologies[reading].Sources = append(g.SubTopologies[reading].Sources, n.ID)
			}
		}
	}
	return nil
}

// placeStores sets the stores of each sub-topology and checks their specifications.
func placeStores(g *graph.Graph) []Problem {
	var problems []Problem
	storeNames := map[string]bool{}
	for _, n := range g.Nodes {
		if n.Store != nil {
			storeNames[n.Store.Name] = true
		}
	}
	for i := range g.SubTopologies {
		s := &g.SubTopologies[i]
		for _, id := range s.Nodes {
			n := g.Nodes[id]
			if n.Store == nil {
				continue
			}
			s.Stores = append(s.Stores, id)
			if err := n.Store.Validate(); err != nil {
				problems = append(problems, At(n, err.Error()))
			} else if complaint := indexComplaint(n, storeNames); complaint != "" {
				problems = append(problems, At(n, complaint))
			}
		}
	}
	return problems
}

// indexComplaint describes what is wrong with a node's index store, or returns "".
func indexComplaint(n *graph.Node, storeNames map[string]bool) string {
	spec := n.IndexStore()
	if spec == nil {
		return ""
	}
	if storeNames[spec.Name] {
		return fmt.Sprintf("it needs the second store %q, but another operator has that name: rename one of them", spec.Name)
	}
	if err := spec.Validate(); err != nil {
		return err.Error()
	}
	return ""
}

// checkCopartitioning groups the sources that feed the same keyed operator, and sets Keyed. The app compares their
// partition counts at startup.
func checkCopartitioning(g *graph.Graph) []Problem {
	relayed := firstRelayed(g)
	for i := range g.SubTopologies {
		s := &g.SubTopologies[i]
		together := walk.NewUnion(len(s.Sources))
		indexes := s.SourceIndexes()
		// gather joins the sources at or upstream of a node, and returns one of their indexes, or None if there is no source.
		gather := walk.Memo(func(n *graph.Node, gather func(*graph.Node) int) int {
			if n.ReadsTopic() {
				n.Keyed = true
				return indexes[n.ID]
			}
			first := graph.None
			for _, input := range g.At(n.Inputs) {
				index := gather(input)
				if first == graph.None {
					first = index
				} else if index != graph.None {
					together.Join(first, index)
				}
			}
			return first
		})
		for _, n := range g.At(s.Nodes) {
			if n.NeedsKey() {
				gather(n)
			} else if first := relayed[n.ID]; first != nil {
				together.Join(gather(first), gather(n))
			}
		}
		s.Copartitioned = together.Groups()
	}
	return nil
}
