package pass

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/topology/internal/graph"
)

// findLeaders determines whose time each source follows while it is idle, and sets Leaders and Leads.
//
// Suppose that sales are counted by the hour, and visits look up the latest count. If sales stop at 12:10, their own
// time never closes that hour. But results must be the same as if one thread read all input in time order, so a visit
// at 13:05 must find the count.
//
// The idle sales source therefore follows the time of the visits source, its leader. A source's leaders are the
// sources whose records wait downstream for its results. It ignores other sources, because an unrelated topic that is
// far ahead would close windows prematurely.
func findLeaders(g *graph.Graph) []Problem {
	f := newFollowing(g)
	for _, n := range g.Order() {
		if !n.Timed || !n.Held {
			continue
		}
		if n.Role != prop.Repartition || !n.Merged {
			f.follow(f.heldBefore(n), f.leadersOf(n.ID), func() []int { return f.listLeaders([]int{n.ID}) })
			continue
		}
		reader := g.Nodes[g.Readers(n.ID)[0]].SubTopology
		n.Leaders = f.listLeadersOfTask(reader)
		f.follow(f.heldBefore(n), f.leadersOfTask(reader), func() []int { return n.Leaders })
		for _, leader := range n.Leaders {
			g.Nodes[leader].Leads = true
		}
	}
	return nil
}

// following holds the searches of findLeaders. Most nodes have the same followers and leaders as their input, so it compares
// them as sets, and lists the leaders in order only if a follower lacks one.
type following struct {
	g      *graph.Graph
	byRank map[int]*graph.Node
	// sourcesOf returns the sources at or upstream of a node. heldAt returns only those with a node that holds results on the way.
	sourcesOf, heldAt func(id int) *sourceSet
	// leadersOf returns the sources whose records can make a node emit, and leadersOfTask does so for all inputs that a
	// sub-topology merges. Both omit the tables that are loaded first.
	leadersOf, leadersOfTask func(id int) *sourceSet
	listLeadersOfTask        func(sub int) []int
	ordered                  *graph.Sources
	// followed holds each source's leaders so far, and the source itself.
	followed map[*graph.Node]*sourceSet
	handled  map[followersAndLeaders]bool
}

type followersAndLeaders struct{ followers, leaders *sourceSet }

func newFollowing(g *graph.Graph) *following {
	f := &following{g: g, byRank: map[int]*graph.Node{}, followed: map[*graph.Node]*sourceSet{}, handled: map[followersAndLeaders]bool{}}
	mergedIn := walk.Memo(func(sub int, _ func(int) []int) []int {
		return slices.DeleteFunc(slices.Clone(g.SubTopologies[sub].Sources), func(id int) bool { return !g.Nodes[id].Merged })
	})
	// A timer can be fired by any input that its task merges, so those inputs count as upstream of a node with timers.
	f.ordered = g.SourcesInApp(func(n *graph.Node) []int {
		if firesTimers(n) {
			return slices.Concat(n.Senders(), mergedIn(n.SubTopology))
		}
		return n.Senders()
	})
	f.listLeadersOfTask = walk.Memo(func(sub int, _ func(int) []int) []int { return f.listLeaders(mergedIn(sub)) })
	f.leadersOfTask = walk.Memo(func(sub int, _ func(int) *sourceSet) *sourceSet { return unionOf(mergedIn(sub), f.leadersOf) })
	f.leadersOf = walk.Memo(func(id int, of func(int) *sourceSet) *sourceSet {
		switch n := g.Nodes[id]; {
		case n.Role == prop.Source && !n.LoadFirst:
			return f.sourcesOf(id)
		case firesTimers(n):
			return unionOf(n.Senders(), of).with(f.leadersOfTask(n.SubTopology))
		default:
			return unionOf(n.Senders(), of)
		}
	})
	f.sourcesOf = walk.Memo(func(id int, of func(int) *sourceSet) *sourceSet {
		n := g.Nodes[id]
		if n.Role != prop.Source {
			return unionOf(n.Senders(), of)
		}
		f.byRank[int(n.Rank)] = n
		return setOf(n)
	})
	f.heldAt = walk.Memo(func(id int, _ func(int) *sourceSet) *sourceSet {
		if g.Nodes[id].HoldsResults {
			return f.sourcesOf(id)
		}
		return f.heldBefore(g.Nodes[id])
	})
	return f
}

// heldBefore returns the sources whose results are held back on their way to n.
func (f *following) heldBefore(n *graph.Node) *sourceSet { return unionOf(n.Senders(), f.heldAt) }

// listLeaders returns the leaders of some nodes, nearest first.
func (f *following) listLeaders(ids []int) []int {
	return slices.DeleteFunc(f.ordered.From(ids), func(source int) bool { return f.g.Nodes[source].LoadFirst })
}

// follow gives each follower the leaders that it lacks. list returns the leaders in the order in which they are added.
func (f *following) follow(followers, leaders *sourceSet, list func() []int) {
	if f.handled[followersAndLeaders{followers, leaders}] {
		return
	}
	f.handled[followersAndLeaders{followers, leaders}] = true
	positions := map[int]int{}
	for _, rank := range followers.ranks() {
		follower := f.byRank[rank]
		known := cmp.Or(f.followed[follower], f.sourcesOf(follower.ID))
		var added []int
		for _, leader := range leaders.without(known).ranks() {
			added = append(added, f.byRank[leader].ID)
			f.byRank[leader].Leads = true
		}
		if len(added) == 0 {
			continue
		}
		if len(added) > 1 && len(positions) == 0 {
			for position, id := range list() {
				positions[id] = position
			}
		}
		slices.SortFunc(added, func(a, b int) int { return cmp.Compare(positions[a], positions[b]) })
		follower.Leaders = append(follower.Leaders, added...)
		follower.Timed = true
		f.followed[follower] = known.with(leaders)
	}
}
