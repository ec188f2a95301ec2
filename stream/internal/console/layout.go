package console

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// This file lays out a directed graph from top to bottom, following Sugiyama, Tagawa and Toda (1981). The layout is
// deterministic.

// Sizes in pixels.
const (
	nodeWidth = 232
	// nodeGap is the space between the nodes of a layer, and layerGap the space between layers.
	nodeGap, layerGap = 24, 48
	layoutMargin      = 4
)

// maxPlaces is the size limit above which a graph isn't laid out.
const maxPlaces = 2000

// Point is a position in pixels.
type Point struct{ X, Y int }

// layoutEdge connects two nodes, identified by index. LabelWidth is in pixels.
type layoutEdge struct{ From, To, LabelWidth int }

// Route is the line that an edge follows.
type Route struct {
	// Path is an SVG path.
	Path string
	// Label is the center of its label.
	Label Point
}

// Layout holds each node's top left corner and each edge's route, in the order they were passed to [newLayout].
type Layout struct {
	// Left is the x coordinate of the diagram's left edge. It is negative if a label sticks out.
	Left, Width, Height int
	Nodes               []Point
	Routes              []Route
}

// vertex is either a real node or a dummy node where a long edge crosses a layer.
type vertex struct {
	layer, height int
	x, width      float64 // x is the center
	above, below  []*vertex
}

// newLayout lays out nodes with these heights. It returns nil if the graph has a cycle or is too large.
func newLayout(heights []int, edges []layoutEdge) *Layout {
	ranks := rankNodes(len(heights), edges)
	if len(ranks) == 0 {
		return nil
	}
	layers := make([][]*vertex, slices.Max(ranks)+1)
	vertices := []*vertex{}
	add := func(p *vertex) *vertex {
		layers[p.layer] = append(layers[p.layer], p)
		vertices = append(vertices, p)
		return p
	}
	for n, height := range heights {
		add(&vertex{layer: ranks[n], height: height, width: nodeWidth})
	}
	ways := make([][]*vertex, len(edges))
	for i, e := range edges {
		way := []*vertex{vertices[e.From]}
		for layer := ranks[e.From] + 1; layer < ranks[e.To]; layer++ {
			way = append(way, add(&vertex{layer: layer, width: nodeGap}))
		}
		way = append(way, vertices[e.To])
		if len(vertices) > maxPlaces {
			return nil
		}
		for j, p := range way[1:] {
			way[j].below = append(way[j].below, p)
			p.above = append(p.above, way[j])
		}
		ways[i] = way
	}
	l := &Layout{Width: arrange(layers)}
	tops := []int{layoutMargin}
	for i, layer := range layers {
		height := 0
		for _, p := range layer {
			height = max(height, p.height)
		}
		tops = append(tops, tops[i]+height+layerGap)
	}
	l.Height = tops[len(layers)] - layerGap + layoutMargin
	for _, p := range vertices[:len(heights)] {
		l.Nodes = append(l.Nodes, Point{int(p.x) - nodeWidth/2, tops[p.layer]})
	}
	l.Routes = routeEdges(edges, ways, tops)
	right := l.Width
	for i, r := range l.Routes {
		half := edges[i].LabelWidth/2 + layoutMargin
		l.Left = min(l.Left, r.Label.X-half)
		right = max(right, r.Label.X+half)
	}
	l.Width = right - l.Left
	return l
}

// rankNodes assigns each node to a layer. It returns nil if the graph has a cycle or is too large.
func rankNodes(nodes int, edges []layoutEdge) []int {
	if nodes+len(edges) > maxPlaces {
		return nil
	}
	ranks := make([]int, nodes)
	if !descend(ranks, edges) {
		return nil
	}
	// Move short branches, such as a join's table, down to just above the node that reads them.
	for n := nodes - 1; n >= 0; n-- {
		lowest := math.MaxInt
		for _, e := range edges {
			if e.From == n {
				lowest = min(lowest, ranks[e.To]-1)
			}
		}
		if lowest != math.MaxInt {
			ranks[n] = lowest
		}
	}
	// Keep the new layers only for nodes without inputs, and pull all other nodes back up as far as possible. This keeps
	// a node's outputs side by side.
	for _, e := range edges {
		ranks[e.To] = 0
	}
	descend(ranks, edges)
	return ranks
}

// descend moves each node below its inputs, and reports whether that is possible.
func descend(ranks []int, edges []layoutEdge) bool {
	for range ranks {
		moved := false
		for _, e := range edges {
			if ranks[e.To] <= ranks[e.From] {
				ranks[e.To] = ranks[e.From] + 1
				moved = true
			}
		}
		if !moved {
			return true
		}
	}
	return false
}

// arrange centers each vertex on its neighbors, in alternating downward and upward sweeps. This also removes most
// edge crossings. It returns the total width.
func arrange(layers [][]*vertex) int {
	const sweeps = 9 // odd, so that the last sweep goes down and straightens chains of nodes
	for sweep := range sweeps {
		order := slices.All(layers)
		neighbors := func(p *vertex) []*vertex { return p.above }
		if sweep%2 == 1 {
			order = slices.Backward(layers)
			neighbors = func(p *vertex) []*vertex { return p.below }
		}
		for _, layer := range order {
			for _, p := range layer {
				for i, neighbor := range neighbors(p) {
					p.x += (neighbor.x - p.x) / float64(i+1)
				}
			}
			spread(layer, nodeGap)
		}
	}
	left, right := math.Inf(1), math.Inf(-1)
	for _, p := range slices.Concat(layers...) {
		left, right = min(left, p.x-p.width/2), max(right, p.x+p.width/2)
	}
	for _, p := range slices.Concat(layers...) {
		p.x = math.Round(p.x-left) + layoutMargin
	}
	return int(math.Round(right-left)) + 2*layoutMargin
}

// spread sorts vertices by x, and moves them as little as possible to leave a gap between neighbors. It uses the pool
// adjacent violators algorithm: vertices that collide are merged into a block, which is placed at the mean of their
// preferred positions.
func spread(vertices []*vertex, gap float64) {
	slices.SortStableFunc(vertices, func(a, b *vertex) int { return cmp.Compare(math.Round(a.x), math.Round(b.x)) })
	type block struct{ sum, n float64 }
	var blocks []block
	end := 0.0
	for _, p := range vertices {
		packed := end + p.width/2
		b := block{p.x - packed, 1}
		p.x = packed
		end = end + p.width + gap
		for last := len(blocks) - 1; last >= 0 && blocks[last].sum/blocks[last].n > b.sum/b.n; last-- {
			b = block{b.sum + blocks[last].sum, b.n + blocks[last].n}
			blocks = blocks[:last]
		}
		blocks = append(blocks, b)
	}
	for _, b := range blocks {
		for _, p := range vertices[:int(b.n)] {
			p.x += b.sum / b.n
		}
		vertices = vertices[int(b.n):]
	}
}

// routeEdges draws the edges. They bend only between layers, so they cross no node.
func routeEdges(edges []layoutEdge, ways [][]*vertex, tops []int) []Route {
	routes := make([]Route, len(ways))
	labels := make([]vertex, len(ways))
	byLayer := make([][]*vertex, len(tops))
	for i, way := range ways {
		first := way[0]
		path := fmt.Appendf(nil, "M%.0f %d", first.port(first.below, way[1]), tops[first.layer]+first.height)
		for j, to := range way[1:] {
			x0 := way[j].port(way[j].below, to)
			x1 := to.port(to.above, way[j])
			y := tops[to.layer]
			path = fmt.Appendf(path, "V%dC%.0f %d %.0f %d %.0f %dV%d", y-layerGap, x0, y-layerGap*2/5, x1, y-layerGap*3/4, x1, y-6, y)
			if j == 0 {
				labels[i] = vertex{layer: to.layer, x: (x0 + x1) / 2, width: float64(edges[i].LabelWidth + layoutMargin)}
				byLayer[to.layer] = append(byLayer[to.layer], &labels[i])
			}
		}
		routes[i].Path = string(path)
	}
	for _, layer := range byLayer {
		spread(layer, layoutMargin)
	}
	for i, label := range labels {
		routes[i].Label = Point{int(label.x), tops[label.layer] - layerGap/2 - 3}
	}
	return routes
}

// port returns the x coordinate at which the edge to a given neighbor attaches to p. Edges are spaced evenly along
// p's side.
func (p *vertex) port(neighbors []*vertex, to *vertex) float64 {
	before := 0.0
	for _, other := range neighbors {
		if other.x < to.x {
			before++
		}
	}
	return p.x + p.width*((before+0.5)/float64(len(neighbors))-0.5)
}
