package graph

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
)

// Sources lists the sources upstream of nodes, in the order in which a breadth-first search finds them. It is not safe
// for concurrent use.
//
// Sources remembers its lists, so that a program with an output after each step isn't searched once for each output. But
// if a program merges 1,000 sources one by one, a list for every node would take quadratic memory. So it remembers only
// the nodes that it was asked about, and those that a search can reach in several ways.
type Sources struct {
	g        *Graph
	inputs   func(*Node) []int
	isSource func(*Node) bool
	known    map[int][]distantSource
}

type distantSource struct{ id, distance int }

// SourcesInTask returns a search that ends at the sources and repartitions that a node's sub-topology reads. inputs selects the
// edges to follow.
func (g *Graph) SourcesInTask(inputs func(*Node) []int) *Sources {
	return &Sources{g, inputs, (*Node).ReadsTopic, map[int][]distantSource{}}
}

// SourcesInApp is like [Graph.SourcesInTask], but searches through repartitions.
func (g *Graph) SourcesInApp(inputs func(*Node) []int) *Sources {
	return &Sources{g, inputs, func(n *Node) bool { return n.Role == prop.Source }, map[int][]distantSource{}}
}

// ReadsTopic reports whether the node's readers get its records from a topic.
func (n *Node) ReadsTopic() bool { return n.Role == prop.Source || n.Role == prop.Repartition }

// Before returns the sources upstream of a node.
func (s *Sources) Before(n *Node) []int { return s.From(s.inputs(n)) }

// From returns the sources among the given nodes, and upstream of them.
func (s *Sources) From(nodes []int) (ids []int) {
	var all []distantSource
	for _, id := range nodes {
		all = append(all, s.remembered(id)...)
	}
	for _, source := range nearestFirst(all) {
		ids = append(ids, source.id)
	}
	return ids
}

func (s *Sources) remembered(id int) []distantSource {
	list, isKnown := s.known[id]
	if !isKnown {
		list = nearestFirst(s.appendSources(nil, s.g.Nodes[id], 0))
		s.known[id] = list
	}
	return list
}

// appendSources appends the sources at or upstream of n, in the order of the ports that lead to them.
func (s *Sources) appendSources(list []distantSource, n *Node, distance int) []distantSource {
	if s.isSource(n) {
		return append(list, distantSource{n.ID, distance})
	}
	for _, id := range s.inputs(n) {
		input := s.g.Nodes[id]
		_, isKnown := s.known[id]
		isShared := len(s.g.readers[id]) > 1 || input.Role == prop.Repartition
		if !isKnown && !isShared {
			list = s.appendSources(list, input, distance+1)
			continue
		}
		for _, source := range s.remembered(id) {
			list = append(list, distantSource{source.id, distance + 1 + source.distance})
		}
	}
	return list
}

// nearestFirst sorts sources by distance, and keeps only the first mention of each.
func nearestFirst(list []distantSource) []distantSource {
	slices.SortStableFunc(list, func(a, b distantSource) int { return cmp.Compare(a.distance, b.distance) })
	seen := map[int]bool{}
	return slices.DeleteFunc(list, func(source distantSource) bool {
		isRepeated := seen[source.id]
		seen[source.id] = true
		return isRepeated
	})
}
