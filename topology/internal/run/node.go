package run

import (
	"slices"

	"github.com/leatlog/leat/topology/internal/graph"
)

// node holds one task's runtime state for a graph node.
type node struct {
	*graph.Node
	// compiled is set once the operator has been created. It stays false for a topic that the task only reads.
	compiled bool
	// input is the Sink or Ports that [Compile] returned. inlets lists the inputs with user functions, by port.
	input  any
	inlets []anyInlet
	// outlet is nil if the operator writes a topic or sends only through side outlets.
	outlet anyOutlet
	// forwards is set for a [Forward] node.
	forwards bool
	// onlyReader lets [Instance.Locate] follow a chain of operators. It is nil unless the outlet has exactly one reader.
	onlyReader *node
	// stateful lists the operator's parts that have a store or timers, in the order they run.
	stateful []Stateful
	// rows is nil unless the operator can re-emit its rows for a backfill.
	rows RowSource
	// bounds and clock are nil unless the operator follows event time, see bounds.go.
	bounds *Bounds
	clock  *int64
	// stages lists the nearest watermark stages at or upstream of this node.
	stages []*stage
	// element points to the index of a one-to-many operator's current output. It is nil for other operators.
	element *int
	streak  *streak
	probe
}

// sink returns the Sink[K, V] of the operator for one of its inputs.
func (n *node) sink(port int) any {
	if byPort, several := n.input.(Ports); several {
		return byPort[port]
	}
	return n.input
}

// nodes has the nodes of a task, including the repartitions that it reads.
type nodes struct {
	// byID contains nil for nodes in other sub-topologies. ordered is in topological order.
	byID, ordered []*node
}

func newNodes(g *graph.Graph, part *graph.SubTopology) nodes {
	all := nodes{byID: make([]*node, len(g.Nodes))}
	writtenElsewhere := slices.DeleteFunc(slices.Clone(part.Sources), func(id int) bool { return slices.Contains(part.Nodes, id) })
	for _, id := range slices.Concat(writtenElsewhere, part.Nodes) {
		all.byID[id] = &node{Node: g.Nodes[id]}
		all.ordered = append(all.ordered, all.byID[id])
	}
	return all
}

// readersOf returns the operators of this task that read a node. For each it also returns the Sink[K, V], and the
// *Inlet[K, V], which is nil if the operator has no user functions.
func (all nodes) readersOf(g *graph.Graph, id int) (ids []int, sinks []any, inlets []anyInlet) {
	for _, readerID := range g.Readers(id) {
		reader := all.byID[readerID]
		if reader == nil || !reader.compiled {
			continue // another sub-topology reads the node, through a topic
		}
		for port, from := range reader.Flows() {
			if from != id {
				continue
			}
			var inlet anyInlet
			if port < len(reader.inlets) {
				inlet = reader.inlets[port]
			}
			ids = append(ids, readerID)
			sinks = append(sinks, reader.sink(port))
			inlets = append(inlets, inlet)
		}
	}
	return ids, sinks, inlets
}

// sentBy returns the number of records that a node has emitted.
func (all nodes) sentBy(id int) (records uint64) {
	n := all.byID[id]
	if n == nil { // it runs in another sub-topology
		return 0
	}
	if n.outlet != nil {
		records = n.outlet.total()
	}
	if n.forwards {
		records += all.receivedBy(id)
	}
	return records
}

// receivedBy returns the number of records that a node has received from upstream.
func (all nodes) receivedBy(id int) (records uint64) {
	for _, from := range all.byID[id].Flows() {
		records += all.sentBy(from)
	}
	return records
}
