package console

import (
	"math/rand/v2"
	"testing"
)

func TestNodesDoNotOverlap(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		order := random.Perm(1 + random.IntN(30))
		var heights []int
		var edges []layoutEdge
		for n := range order {
			heights = append(heights, 50+random.IntN(50))
			for range random.IntN(min(n+1, 3)) {
				edges = append(edges, layoutEdge{order[random.IntN(n)], order[n], 64 + random.IntN(150)})
			}
		}
		l := newLayout(heights, edges)
		for i, a := range l.Nodes {
			if a.X < l.Left || a.Y < 0 || a.X+nodeWidth > l.Left+l.Width || a.Y+heights[i] > l.Height {
				t.Fatalf("seed %d: %v is outside of the picture", seed, a)
			}
			for j, b := range l.Nodes[:i] {
				if a.X < b.X+nodeWidth && b.X < a.X+nodeWidth && a.Y < b.Y+heights[j] && b.Y < a.Y+heights[i] {
					t.Fatalf("seed %d: %v overlaps %v", seed, a, b)
				}
			}
		}
		for i, e := range edges {
			if x := l.Routes[i].Label.X; x-e.LabelWidth/2 < l.Left || x+e.LabelWidth/2 > l.Left+l.Width {
				t.Fatalf("seed %d: the label of edge %v is outside of the picture", seed, e)
			}
			if l.Nodes[e.From].Y >= l.Nodes[e.To].Y {
				t.Fatalf("seed %d: edge %v does not go down", seed, e)
			}
		}
	}
}

func TestChainsAreStraight(t *testing.T) {
	l := newLayout(make([]int, 4), []layoutEdge{{0, 3, 0}, {1, 2, 0}})
	if l.Nodes[0].X != l.Nodes[3].X || l.Nodes[1].X != l.Nodes[2].X {
		t.Errorf("nodes: %v", l.Nodes)
	}
}

func TestNoLayout(t *testing.T) {
	if newLayout(nil, nil) != nil || newLayout(make([]int, 2), []layoutEdge{{0, 1, 0}, {1, 0, 0}}) != nil || newLayout(make([]int, maxPlaces+1), nil) != nil {
		t.Error("an empty, cyclic or large graph has a layout")
	}
}
