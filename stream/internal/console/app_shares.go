package console

import (
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// chartedOperators and maxOperatorName limit the history that a session keeps for each app.
const chartedOperators, maxOperatorName = 200, 1000

// shareHistory is an operator's pass rate over time, or its match rate if it is a join. The points are percentages.
type shareHistory struct {
	points []point
	// counted holds the operator's totals as of the last point.
	counted plan.Count
}

// shareCounts returns how many of each operator's records have passed or matched since its processes started.
func shareCounts(g *status.Graph) map[string]plan.Count {
	counts := map[string]plan.Count{}
	for _, o := range g.Operators {
		switch {
		case len(counts) == chartedOperators || len(o.Name) > maxOperatorName:
		case o.Joins:
			missed := o.Dropped[string(plan.DropUnmatched)] + o.Dropped[string(plan.DropNullKey)] + sentAside(g, o.Name)
			counts[o.Name] = plan.Count{Good: int64(o.Out - o.Unmatched), All: int64(o.Out + missed)}
		case o.Role == prop.Step && o.Calls == prop.NoCalls: // a call's result can come long after its input, even after a restart
			counts[o.Name] = plan.Count{Good: int64(o.Out), All: int64(o.In)}
		}
	}
	return counts
}

// sentAside returns the number of records in a join's stream of unmatched records, if it has one.
func sentAside(g *status.Graph, operator string) (records uint64) {
	i := slices.IndexFunc(g.Edges, func(e status.Edge) bool { return e.From == operator && e.Carries == e.To })
	if i < 0 {
		return 0
	}
	return orZero(g.Operator(g.Edges[i].To)).Out
}

// extendShares adds a point for each operator that has processed records since the previous call, and drops operators
// that no longer exist. The first totals seen for an operator serve only as a baseline, because they cover its whole
// lifetime.
func extendShares(before map[string]shareHistory, at int64, counts map[string]plan.Count) map[string]shareHistory {
	after := make(map[string]shareHistory, len(counts))
	for name, count := range counts {
		h, hasBase := before[name]
		added := count.Minus(h.counted)
		if hasBase && added.All > 0 && added.Good >= 0 { // skip the point if the totals shrank because a process left
			h.points = extend(h.points, point{Time: at, Value: 100 * float64(added.Good) / float64(added.All)})
		}
		h.counted = count
		after[name] = h
	}
	return after
}

// sharesOf returns the points of an operator's [shareHistory], and whether it has one.
func (h *history) sharesOf(app, operator string) (points []point, charted bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	shares, charted := h.apps[app].shares[operator]
	return append([]point{}, shares.points...), charted
}

// ShareChart returns the chart of the operator's pass or match rate.
func (d operatorData) ShareChart() chart { return chartIn("%", d.Shares) }

// LastShare returns the latest rate as a fraction. Shares must not be empty.
func (d operatorData) LastShare() float64 { return d.Shares[len(d.Shares)-1].Value / 100 }
