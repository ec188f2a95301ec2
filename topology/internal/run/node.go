package run

import (
	"slices"

	"github.com/leatlog/leat/topology/internal/graph"
)

// node is a node of the graph in one task.
type node struct {
	*graph.Node
	// compiled is set once the task has its operator. It stays false for a topic that the task only reads.
	compiled bool
	// input is the result of its [Compile], and inlets has the inputs that have user functions, by port.
	input  any
	inlets []anyInlet
	// outlet is nil if the operator writes a topic or sends only through side outlets.
	outlet anyOutlet
	// forwards is set for a [Forward] node.
	forwards bool
	// onlyReader is nil unless the outlet has exactly one reader.
	onlyReader *node
	// stateful has its parts with a store or timers, in the order of records.
	stateful []Stateful
	// rows is nil unless its store has the rows of a table.
	rows RowSource
	// bounds and clock are nil unless the operator follows event time, see bounds.go.
	bounds *Bounds
	clock  *int64
	// stages are the nearest stages at or before it.
	stages []*stage
	// element is nil unless it makes several records of one. Then it points to the index of the current one.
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
	// byID has nil for the nodes of other sub-topologies. ordered is in the order of records.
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

// sentBy returns the number of records that the readers of a node have got from it.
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

// receivedBy returns the number of records that the outlets before a node have sent to it.
func (all nodes) receivedBy(id int) (records uint64) {
	for _, from := range all.byID[id].Flows() {
		records += all.sentBy(from)
	}
	return records
}
