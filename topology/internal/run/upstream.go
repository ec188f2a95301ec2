package run

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// mergingContext is a [plan.Context] whose sources can stand at different turns, as they do after a deploy has brought
// them into one task.
type mergingContext interface {
	// LatestOf is like [plan.Context.Latest], but considers only the records of some sources.
	LatestOf(sources []int) plan.Turn
	// TimerFired makes LatestOf consider the turn of a timer downstream of some sources.
	TimerFired(sources []int, turn plan.Turn)
}

// behindUpstream is like [EventTime.BehindLatest], but ignores the sources whose records can't reach the stamper.
func (s *stamper) behindUpstream() (_ plan.Turn, outOfOrder bool) {
	behind, outOfOrder := s.i.Time.BehindLatest()
	if !outOfOrder || s.merging == nil {
		return behind, outOfOrder
	}
	return s.i.Time.behind(s.merging.LatestOf(s.sources))
}

// sourcesOf returns the indexes of the task's sources upstream of a node.
func (i *Instance) sourcesOf(n *graph.Node) (sources []int) {
	seen := map[int]bool{}
	for queue := slices.Clone(n.Inputs); len(queue) > 0; queue = queue[1:] {
		from := i.Graph.Nodes[queue[0]]
		index := slices.Index(i.part.Sources, from.ID)
		switch {
		case seen[from.ID]:
		case index >= 0:
			sources = append(sources, index)
		default:
			queue = append(queue, from.Inputs...)
		}
		seen[from.ID] = true
	}
	return sources
}
