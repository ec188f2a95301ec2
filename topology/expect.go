package topology

import (
	"fmt"
	"slices"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/pass"
)

// Expectation describes how records flow through a healthy app. Create one with [RecordsEvery], [PassedAtLeast],
// [MatchedAtLeast] or [LateAtMost], and pass it to [Stream.Expect]. While an expectation isn't met, the app reports
// the problem "unmet-expectation", which fires an alert.
//
// An expectation is measured across all partitions and processes, and its measurements survive restarts. It never
// changes a result, so you can add, change or remove one in any deploy. See docs/reference/expectations.md for the
// exact rules.
type Expectation struct {
	measure plan.Measure
	share   float64
	every   time.Duration
	over    *time.Duration // nil for the default
}

// RecordsEvery expects at least one record in every wall-clock interval of length d, which must be at least a second.
// On an input, it detects a dead producer or a wrong topic name. Choose an interval longer than your longest normal
// lull, including nights. If the app is lagging, it works through its backlog before deciding that records are
// missing.
func RecordsEvery(d time.Duration) Expectation {
	return Expectation{measure: plan.RecordsEvery, every: d}
}

// PassedAtLeast expects the preceding operator to pass on at least the given share of its input, such as 0.5 for one
// result per two records. share must be above 0 and at most 1. Use it directly after a filter, Distinct, a branch or
// a processor. Unlike [RecordsEvery], it doesn't alert when there is no input.
func PassedAtLeast(share float64) Expectation {
	return Expectation{measure: plan.PassedAtLeast, share: share}
}

// MatchedAtLeast expects a join to find a match for at least the given share of its records, such as 0.9 for 90%.
// share must be above 0 and at most 1. Use it after joining a stream with a table, a global table or another stream.
// A stream-stream join counts each pair as a match, and each unpaired record from either stream as a miss.
func MatchedAtLeast(share float64) Expectation {
	return Expectation{measure: plan.MatchedAtLeast, share: share}
}

// LateAtMost expects at most the given share of records to be late, such as 0.01 for 1%. share must be between 0 and
// 1. Use it after a windowed aggregation, a stream-stream join or a versioned table. Records count as late even
// if you handle them with [WindowedGroup.Late].
//
// Without it, the first late record that an operator drops raises the warning late-records. LateAtMost replaces that
// warning, and LateAtMost(1) allows any number of late records.
func LateAtMost(share float64) Expectation {
	return Expectation{measure: plan.LateAtMost, share: share}
}

// Over sets the wall-clock period over which a share is measured, which must be at least a second. The default is
// five minutes. For matches in a stream-stream join, the default is raised to at least 5 × (window + grace). If the
// period contains fewer than 20 records, earlier records are included too. Over can't be used with [RecordsEvery].
func (e Expectation) Over(period time.Duration) Expectation {
	e.over = &period
	return e
}

// Expect declares what a healthy app's records look like at this point, and returns the same stream:
//
//	orders := t.From(topic).Expect(topology.RecordsEvery(5 * time.Minute))
//	orders.JoinTable(customers, Order.For).Expect(topology.MatchedAtLeast(0.9)).To(deliveries)
//
// [Topology.Build] returns an error if an [Expectation] doesn't fit the preceding operator.
func (s *Stream[K, V]) Expect[_ onUse](expectations ...Expectation) *Stream[K, V] {
	s.out.t.expect(expected{node: s.out.node}, expectations)
	return s
}

// Expect declares expectations as [Stream.Expect] does, and returns the same table. If the table has a store,
// [RecordsEvery] counts the records that reach the store. Otherwise it counts the table's updates.
func (t *Table[K, V]) Expect[_ onUse](expectations ...Expectation) *Table[K, V] {
	t.table.expect(expectations)
	return t
}

// Expect declares expectations as [Table.Expect] does, and returns the same table. The usual one is [LateAtMost].
func (t *WindowedTable[K, V]) Expect[_ onUse](expectations ...Expectation) *WindowedTable[K, V] {
	t.table.expect(expectations)
	return t
}

func (t table) expect(expectations []Expectation) {
	t.out.t.expect(expected{node: t.out.node, onTable: true}, expectations)
}

// expected is an expectation together with the node that it applies to. It is kept out of the graph so that it can't
// influence a compiler pass.
type expected struct {
	Expectation
	node    int
	onTable bool
	// message restricts an entity's expectation to one message type. It is empty for other operators.
	message string
}

//go:noinline
func (t *Topology) expect(place expected, expectations []Expectation) {
	declaredAt := t.graph.Nodes[place.node]
	declaredAt.Optional = true // an expectation counts as a use, so don't report the result as unused
	for _, expectation := range expectations {
		e := place
		e.Expectation = expectation
		e.node = t.measuredBy(e.measure, declaredAt).ID
		if complaint := e.complaint(t.graph.Nodes[e.node]); complaint != "" {
			t.complain(declaredAt.Name, complaint)
			continue
		}
		t.expected = append(t.expected, e)
		if e.measure == plan.LateAtMost {
			t.graph.Nodes[e.node].AllowsLate = true
		}
	}
}

// measuredBy returns the operator to measure. Matches and late records belong to the nearest join or window upstream, even
// if stateless steps lie in between. Some operators, such as Mean, add such a step themselves.
func (t *Topology) measuredBy(measure plan.Measure, n *graph.Node) *graph.Node {
	looksUpstream := measure == plan.MatchedAtLeast || measure == plan.LateAtMost
	for looksUpstream && n.Role == prop.Step && n.State == prop.Stateless && len(n.Inputs) == 1 && !joinsRecords(n) {
		n = t.graph.Nodes[n.Inputs[0]]
	}
	return n
}

// joinsRecords reports whether a node joins a stream with a table, a global table or another stream.
func joinsRecords(n *graph.Node) bool {
	return n.Enriches || n.Calls == prop.GlobalLookup || joinsStreams(n)
}

func joinsStreams(n *graph.Node) bool {
	return n.Past == prop.InWindows && n.Emits == prop.Records && len(n.Inputs) == 2
}

// complaint returns why the expectation is invalid or doesn't fit its operator, or "".
func (e expected) complaint(n *graph.Node) string {
	if period := e.period(n); period < time.Second {
		return fmt.Sprintf("the period for %s is %v: it must be at least 1s", e.measure, period)
	}
	switch e.measure {
	case plan.RecordsEvery:
		if e.over != nil {
			return "RecordsEvery has its own period: remove Over"
		}
		return ""
	case plan.PassedAtLeast:
		passesRecords := n.Role == prop.Step || n.Role == prop.SideOutput
		if e.onTable || !passesRecords || joinsRecords(n) {
			return "PassedAtLeast doesn't apply here: put it directly after a stream's filter, branch or processor, or use RecordsEvery or MatchedAtLeast"
		}
	case plan.MatchedAtLeast:
		if !joinsRecords(n) {
			return "MatchedAtLeast doesn't apply here: put it after the join of a stream, or use RecordsEvery or PassedAtLeast"
		}
	case plan.LateAtMost:
		if !n.Expires || e.message != "" {
			return "LateAtMost doesn't apply here: put it after an aggregation in windows, a join of two streams or a versioned table"
		}
	default:
		return "an Expectation is empty: create it with RecordsEvery, PassedAtLeast, MatchedAtLeast or LateAtMost"
	}
	if good := e.planned(n).GoodShare(); e.allowsAll() || (good > 0 && good <= 1) {
		return ""
	}
	return fmt.Sprintf("the share for %s is %v: use a number between 0 and 1, such as 0.25 for 25%%", e.measure, e.share)
}

// allowsAll reports whether the expectation is always met, so that there is nothing to measure.
func (e expected) allowsAll() bool { return e.measure == plan.LateAtMost && e.share == 1 }

func (e expected) period(n *graph.Node) time.Duration {
	const usual = 5 * time.Minute
	switch {
	case e.measure == plan.RecordsEvery:
		return e.every
	case e.over != nil:
		return *e.over
	case e.measure == plan.MatchedAtLeast && joinsStreams(n): // misses are counted a window late, so measure several windows
		w := n.Windows
		return max(usual, 5*time.Duration(max(w.BeforeMS, w.AfterMS)+w.GraceMS)*time.Millisecond)
	}
	return usual
}

func (e expected) planned(n *graph.Node) plan.Expectation {
	storesInput := n.Role == prop.Repartition || (e.onTable && n.Store != nil)
	return plan.Expectation{Operator: n.Name, Message: e.message, Measure: e.measure, Share: e.share, Period: e.period(n), AtInput: storesInput}
}

// expectationsOf returns the expectations of each sub-topology in a compiled graph. A rebuild has none.
func (t *Topology) expectationsOf(g *graph.Graph) [][]plan.Expectation {
	planned := make([][]plan.Expectation, len(g.SubTopologies))
	if g.WithoutEffects {
		return planned
	}
	isPlanned := map[plan.Expectation]bool{}
	for _, e := range t.expected {
		n := g.Nodes[e.node]
		if n.MergedInto != graph.None {
			n = g.Nodes[n.MergedInto]
		}
		if p := e.planned(n); !e.allowsAll() && !isPlanned[p] {
			isPlanned[p] = true
			planned[n.SubTopology] = append(planned[n.SubTopology], p)
		}
	}
	return planned
}

func (t *Topology) checkExpectations(g *graph.Graph) (problems []pass.Problem) {
	for _, planned := range t.expectationsOf(g) {
		shares := slices.DeleteFunc(planned, func(e plan.Expectation) bool { return !e.IsShare() })
		if len(shares) > plan.MostShares {
			problems = append(problems, pass.Problem{Operator: shares[plan.MostShares].Operator,
				Message: fmt.Sprintf("its sub-topology has %d share-based expectations, but a task can measure only %d: remove some", len(shares), plan.MostShares)})
		}
	}
	return problems
}
