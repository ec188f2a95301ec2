package run

import (
	"math"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/topology/internal/graph"
)

// A deploy can move a timer to a turn that the task has already passed. Such a timer is overdue, and its results take the turn at
// which the task resumes. With their own turns, they would make time run backwards for the operators downstream.

// overdueStep begins the path of an overdue timer's results, so that they sort after all other results of their turn.
const overdueStep = math.MaxInt64

// OverdueTurn returns the turn for the results that a narrower window, a shorter grace period or a shorter wait has made overdue.
// Its time is plan.NoTime if there was no such deploy. A task that was lagging resumes before the time that the input had reached
// at the deploy. Call OverdueTurn while the operator is being opened.
func (i *Instance) OverdueTurn(n *graph.Node) plan.Turn {
	change, _ := i.JoinChange(n)
	deployedAt := max(change.At, i.FormerLag(n).Until)
	if deployedAt <= 0 {
		return plan.Turn{Time: plan.NoTime}
	}
	published := i.published(n)
	return i.overdueTurn(published, min(published.Time, deployedAt))
}

// overdueTurn returns a turn after the records of a time. It precedes that time's timers, unless the task has passed those too.
func (i *Instance) overdueTurn(published plan.Turn, time int64) plan.Turn {
	turn := i.Time.afterSources(i.Graph, time)
	if published.Time == time && published.Compare(&turn) > 0 {
		return published
	}
	return turn
}

// published returns the latest turn that the operators downstream of a node may have passed.
func (i *Instance) published(n *graph.Node) plan.Turn {
	g := i.Graph
	var sinks []int
	for _, id := range i.part.Sinks {
		if slices.Contains(g.Upstream(g.Nodes[id]), n) {
			sinks = append(sinks, i.sinks[id])
		}
	}
	var sources []int
	for _, id := range g.SourcesInTask((*graph.Node).Senders).Before(n) {
		sources = append(sources, i.sourceIndexes[id])
	}
	return i.Ctx.CommittedTurn(sources, sinks)
}

// PostponeOverdue moves a timer's stamp to the turn from [Instance.OverdueTurn], if the timer's time is earlier. The moved stamps
// keep their order.
func PostponeOverdue(timer plan.Stamp, overdue plan.Turn) plan.Stamp {
	if timer.Time >= overdue.Time {
		return timer
	}
	due := timer.Time + 1
	path := []byte(overdue.Path)
	for _, step := range [...]int64{overdueStep, due, int64(timer.Rank), timer.Offset} {
		path = plan.AppendStep(path, uint64(step))
	}
	overdue.Path = string(path) + timer.Path
	timer.Turn = overdue
	return timer
}
