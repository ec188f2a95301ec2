package graph_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/topology/internal/graph"
)

// randomGraph returns a small graph with sources, repartitions, waits and windows.
func randomGraph(random *rand.Rand) *graph.Graph {
	g := &graph.Graph{}
	for id := range 2 + random.IntN(12) {
		if id == 0 || random.IntN(4) == 0 {
			g.Add(graph.Node{Role: prop.Source})
			continue
		}
		n := graph.Node{Role: prop.Step}
		for range 1 + random.IntN(3) {
			n.Inputs = append(n.Inputs, random.IntN(id))
		}
		size := 1 + random.Int64N(20)
		switch random.IntN(6) {
		case 0:
			n.Role = prop.Repartition
		case 1, 2:
			n.Wait = time.Duration(size) * time.Millisecond
		case 3:
			n.Behind = func(now int64) int64 { return now - 3 - max(0, now)%size }
		}
		g.Add(n)
	}
	return g
}

func TestSourcesAreInBreadthFirstOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		g := randomGraph(random)
		sources := g.SourcesInTask((*graph.Node).Senders)
		for _, n := range g.At(random.Perm(len(g.Nodes))) {
			want := slices.DeleteFunc(walk.From(g.At(n.Inputs), g.InputsInTask), func(n *graph.Node) bool { return !n.ReadsTopic() })
			if got := sources.Before(n); !slices.Equal(g.At(got), want) {
				t.Fatalf("node %d has the sources %v", n.ID, got)
			}
		}
	}
}

func noFormerLag(*graph.Node) plan.FormerLag { return plan.FormerLag{} }

// leastOnAnyPath computes a node's event time by following every path.
func leastOnAnyPath(g *graph.Graph, n *graph.Node, turn int64) int64 {
	least := turn
	for _, input := range g.At(n.Inputs) {
		now := leastOnAnyPath(g, input, turn-input.Wait.Milliseconds())
		if input.Behind != nil {
			now = input.Behind(now)
		}
		least = min(least, now)
	}
	return least
}

func TestEventTimeIsTheLeastOnAnyPath(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for range 500 {
		g := randomGraph(random)
		times := g.EventTimes(noFormerLag)
		for _, n := range g.Nodes {
			turn := 1000 + random.Int64N(3)
			got := turn
			if eventTime := times.Of(n.ID); eventTime != nil {
				got = eventTime(turn)
			}
			if want := leastOnAnyPath(g, n, turn); got != want {
				t.Fatalf("node %d is at %d in turn %d, want %d", n.ID, got, turn, want)
			}
		}
	}
}

func TestEventTimeAfterManyDiamonds(t *testing.T) {
	var g graph.Graph
	last := g.Add(graph.Node{Role: prop.Source})
	for i := range 100 {
		branch := graph.Node{Inputs: []int{last}, Behind: func(now int64) int64 { return now - 1 }}
		if i >= 60 { // no two paths have the same total wait
			branch = graph.Node{Inputs: []int{last}, Wait: time.Millisecond << (i - 60)}
		}
		last = g.Add(graph.Node{Inputs: []int{last, g.Add(branch)}})
	}
	const turn, waits = 1 << 41, 1<<40 - 1
	if got := g.EventTimes(noFormerLag).Of(last)(turn); got != turn-waits-60 {
		t.Errorf("the lag is %d", turn-got)
	}
}
