package run

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/prop"
)

// Count implements plan.Processor. It reads the counters that all outlets keep anyway, so an expectation costs nothing per record.
func (i *Instance) Count(e plan.Expectation) plan.Count {
	all := i.nodes.tally()
	n := all.ordered[slices.IndexFunc(all.ordered, func(n *node) bool { return n.Name == e.Operator })]
	received := int64(all.receivedBy(n.ID))
	sent := int64(all.sentBy(n.ID))
	switch {
	case e.Message != "":
		n.collectDecisions()
		count := n.decided[e.Message]
		if !e.IsShare() { // RecordsEvery counts rejected commands too, since they show that the sender is alive
			count.Good = count.All
		}
		return count
	case e.Measure == plan.LateAtMost, e.AtInput:
		return plan.Count{Good: received, All: received}
	case e.Measure == plan.MatchedAtLeast:
		return plan.Count{Good: sent - int64(n.unmatched), All: sent + int64(all.sentAsideBy(n.ID))}
	case n.Role == prop.SideOutput:
		return plan.Count{Good: sent, All: int64(all.receivedBy(n.Inputs[0]))}
	}
	return plan.Count{Good: sent, All: received}
}

// collectDecisions fetches the outcomes of the messages that an event-sourced entity has handled since the last call.
// It adds them to the console's statistics and to the totals for expectations.
func (n *node) collectDecisions() {
	for _, agent := range statefulOf[interface{ TakeDecisions() entityinfo.Decisions }](n) {
		for decision, count := range agent.TakeDecisions() {
			n.addDecision(decision, count)
		}
	}
}

func (n *node) addDecision(d entityinfo.Decision, count entityinfo.DecisionCount) {
	if n.decided == nil {
		n.decided = map[string]plan.Count{}
	}
	if d.HasEnded() {
		total := n.decided[d.Type]
		total.All += int64(count.Messages)
		if d.EndedWell() {
			total.Good += int64(count.Messages)
		}
		n.decided[d.Type] = total
	}

	if n.figures.Decisions == nil {
		n.figures.Decisions = entityinfo.Decisions{}
	}
	count.Messages += n.figures.Decisions[d].Messages
	n.figures.Decisions[d] = count
}
