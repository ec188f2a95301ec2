package run

import (
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/topology/internal/graph"
)

// node holds one task's runtime state for a graph node.
type node struct {
	*graph.Node
	// compiled is set once the operator has been created. It stays false for a topic that the task only reads.
	compiled bool
	// sinks holds the sinks that [Compile] returned: one per port, or one for all ports. inlets lists the inputs with user
	// functions, by port.
	sinks  []AnySink
	inlets []*Inlet
	// outlet is nil if the operator writes a topic or sends only through side outlets.
	outlet *AnyOutlet
	// forwards is set for a [Forward] node.
	forwards bool
	// sideOutputs lists the IDs of the node's side outputs.
	sideOutputs []int
	// onlyReader lets [Instance.Locate] follow a chain of operators. It is nil unless the outlet has exactly one reader.
	onlyReader *node
	// stateful lists the operator's parts that have a store or timers, in the order they run.
	stateful []Stateful
	// rows is nil unless the operator can re-emit its rows for a backfill.
	rows RowSource
	// bounds and clock are nil unless the operator follows event time, see bounds.go.
	bounds *Bounds
	clock  func() int64
	// idleClock is set for an aggregation that emits updates, see [Instance.AddIdleClock].
	idleClock *int64
	// expiry is nil unless the operator is a table whose rows expire by event time.
	expiry *ExpiryPosition
	// stages lists the nearest watermark stages at or upstream of this node.
	stages []*stage
	// lookahead is nil unless the task reads the node's topic, and has called [Instance.WouldMiss] for it.
	lookahead *lookahead
	// element points to the index of a one-to-many operator's current output. It is nil for other operators.
	element *int
	streak  *streak
	probe
}

// sinksOf converts the result of a [Compile] function.
func sinksOf(compiled any) (sinks []AnySink) {
	switch compiled := compiled.(type) {
	case nil:
		return nil
	case Ports:
		for _, sink := range compiled {
			sinks = append(sinks, eraseSink(sink))
		}
		return sinks
	default:
		return []AnySink{eraseSink(compiled)}
	}
}

// sink returns the operator's sink for one of its inputs.
func (n *node) sink(port int) AnySink {
	if len(n.sinks) == 1 {
		return n.sinks[0]
	}
	return n.sinks[port]
}

// statefulOf returns the nodes' stateful parts that implement the interface T.
func statefulOf[T any](all ...*node) (parts []T) {
	for _, n := range all {
		for _, s := range n.stateful {
			if part, ok := s.(T); ok {
				parts = append(parts, part)
			}
		}
	}
	return parts
}

// nodes has the nodes of a task, including the repartitions that it reads.
type nodes struct {
	// byID contains nil for nodes in other sub-topologies. ordered is in topological order.
	byID, ordered []*node
}

func newNodes(g *graph.Graph, part *graph.SubTopology) nodes {
	all := nodes{byID: make([]*node, len(g.Nodes))}
	for _, id := range part.Nodes {
		all.byID[id] = &node{Node: g.Nodes[id]}
	}
	for _, id := range part.Sources {
		if isWrittenElsewhere := all.byID[id] == nil; isWrittenElsewhere {
			all.byID[id] = &node{Node: g.Nodes[id]}
			all.ordered = append(all.ordered, all.byID[id])
		}
	}
	for _, id := range part.Nodes {
		all.ordered = append(all.ordered, all.byID[id])
	}
	for _, n := range all.ordered {
		if n.Role == prop.SideOutput {
			all.byID[n.Inputs[0]].sideOutputs = append(all.byID[n.Inputs[0]].sideOutputs, n.ID)
		}
	}
	return all
}

// reader is one input of an operator, as its upstream operator sees it.
type reader struct {
	node int
	sink AnySink
	// inlet is nil if the operator has no user functions.
	inlet *Inlet
}

// readersOf returns the operator inputs in this task that read a node.
func (all nodes) readersOf(g *graph.Graph, id int) (readers []reader) {
	for _, readerID := range g.Readers(id) {
		n := all.byID[readerID]
		if n == nil || !n.compiled {
			continue // another sub-topology reads the node, through a topic
		}
		for port, from := range n.Flows() {
			if from != id {
				continue
			}
			r := reader{node: readerID, sink: n.sink(port)}
			if port < len(n.inlets) {
				r.inlet = n.inlets[port]
			}
			readers = append(readers, r)
		}
	}
	return readers
}

// tally reads the outlets' counters at one instant. A [Forward] node has no counter for its input, so the tally adds up those
// upstream, once for each such node.
type tally struct {
	nodes
	forwarded map[int]uint64
}

func (all nodes) tally() *tally { return &tally{nodes: all} }

// sentBy returns the number of records that a node has emitted.
func (t *tally) sentBy(id int) (records uint64) {
	n := t.byID[id]
	if n == nil { // it runs in another sub-topology
		return 0
	}
	if n.outlet != nil {
		records = n.outlet.sent
	}
	if !n.forwards {
		return records
	}
	forwarded, isKnown := t.forwarded[id]
	if !isKnown {
		forwarded = t.receivedBy(id)
		if t.forwarded == nil {
			t.forwarded = map[int]uint64{}
		}
		t.forwarded[id] = forwarded
	}
	return records + forwarded
}

// receivedBy returns the number of records that a node has received from upstream.
func (t *tally) receivedBy(id int) uint64 { return t.sentByAll(t.byID[id].Flows()) }

// sentAsideBy returns the number of records in a node's side outputs.
func (t *tally) sentAsideBy(id int) uint64 { return t.sentByAll(t.byID[id].sideOutputs) }

func (t *tally) sentByAll(ids []int) (records uint64) {
	for _, id := range ids {
		records += t.sentBy(id)
	}
	return records
}
