package walk

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// randomEdges returns a graph. If it is acyclic, all edges lead to lower nodes.
func randomEdges(random *rand.Rand, acyclic bool) [][]int {
	edges := make([][]int, 1+random.IntN(15))
	for node := 1; node < len(edges); node++ {
		targets := len(edges)
		if acyclic {
			targets = node
		}
		for range random.IntN(4) {
			edges[node] = append(edges[node], random.IntN(targets))
		}
	}
	return edges
}

func TestMemoComputesEachNodeOnce(t *testing.T) {
	computed := 0
	paths := Memo(func(diamonds int, of func(int) int64) int64 {
		computed++
		if diamonds == 0 {
			return 1
		}
		left, right := of(diamonds-1), of(diamonds-1)
		return left + right
	})
	if got := paths(60) + paths(59); got != 3<<59 || computed != 61 {
		t.Errorf("got %d paths from %d computations", got, computed)
	}
}

func TestNearestFindsWhatABreadthFirstSearchFindsFirst(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		edges := randomEdges(random, true)
		next := func(node int) []int { return edges[node] }
		matches := func(node int) bool { return node%4 == 1 }
		nearest := Nearest(next, matches)
		for _, node := range random.Perm(len(edges)) {
			reached := From([]int{node}, next)
			first := slices.IndexFunc(reached, matches)
			got, found := nearest(node)
			if found != (first >= 0) || (found && got != reached[first]) {
				t.Fatalf("%v: from %d, got %d, %t, but the search reaches %v", edges, node, got, found, reached)
			}
		}
	}
}

func TestComponentsHoldTheNodesThatReachEachOther(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for range 200 {
		edges := randomEdges(random, false)
		next := func(node int) []int { return edges[node] }
		reaches := func(from, to int) bool { return slices.Contains(From([]int{from}, next), to) }
		components := Components(len(edges), next)
		for a := range edges {
			for b := range a {
				if want := reaches(a, b) && reaches(b, a); (components[a] == components[b]) != want {
					t.Fatalf("%v: the components %v are wrong for %d and %d", edges, components, a, b)
				}
			}
		}
	}
}
