package pass

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/mutant"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// This file divides a program into stages, so that tasks can give each ordered operator its records in the order of their turns.
//
// A task can only order what it reads: it merges and sorts its topics, in front of all operators. That fails in two cases.
//
// First, an operator in the task can delay records. While a payment waits for a call, the task goes on and changes the table that
// the payment looks up next. So the results of the call go through a topic, and the lookup is in a later stage, which sorts them:
//
//	payments -> call -> [call-for-accounts] -> lookup
//	                               accounts -----^
//
// Second, a task cannot wait for a topic that it feeds. A payment that looks up its sender and then its receiver comes back to the task
// with the table, which has long moved on by then. So the later stage gets its own copy of the table:
//
//	payments -> lookup -> [by-receiver] -----------------> lookup
//	accounts -----^-----> [accounts-for-by-receiver] -> copy --^
//
// Afterwards the sub-topologies form no cycle. The pass decides for the operators in the order in which the program has added them,
// so that one more operator at the end does not move those before it.

// pace says in which order the results of a node leave it. Other values than the two constants are the id of an aggregation that
// emits closed windows. It does so in the order of their turns, but when the watermark allows it, and so not in step with other records.
type pace int

const (
	// merged results leave while the task processes their cause, so they are in order if the task merges its topics.
	merged pace = -1 - iota
	// mixed results are in no order.
	mixed
)

// pacesOf returns the pace of each node.
func pacesOf(g *graph.Graph) map[int]pace {
	paces := map[int]pace{}
	for _, id := range g.Order() {
		switch n := g.Nodes[id]; {
		case n.Role == prop.Repartition:
			paces[id] = merged
		case n.Role == prop.LateOutput:
			paces[id] = paceOfInputs(g, g.Nodes[n.Inputs[0]], paces)
		case n.Holds == prop.HoldsWindows && n.Emits == prop.Rows:
			paces[id] = pace(id)
		case n.Final() && !firesTimers(n), n.Holds == prop.HoldsCalls:
			paces[id] = mixed
		default:
			paces[id] = paceOfInputs(g, n, paces)
		}
	}
	return paces
}

func paceOfInputs(g *graph.Graph, n *graph.Node, paces map[int]pace) pace {
	common := merged
	for port, input := range n.Inputs {
		if port == 0 {
			common = paces[input]
		} else if g.Nodes[input].Role != prop.Store && paces[input] != common {
			return mixed
		}
	}
	return common
}

// checkCycles reports the sources that get results of their own records, unless the program has said so.
func checkCycles(g *graph.Graph) (problems []Problem) {
	for _, source := range g.Nodes {
		seen := map[int]bool{}
		for next := []int{source.ID}; len(next) > 0 && source.Role == prop.Source && !seen[source.ID]; next = next[1:] {
			for _, n := range g.Nodes {
				unvisited := !seen[n.ID] && n.MergedInto == graph.None
				if unvisited && (slices.Contains(n.Inputs, next[0]) || feeds(g.Nodes[next[0]], n)) {
					seen[n.ID] = true
					next = append(next, n.ID)
				}
			}
		}
		if seen[source.ID] {
			problems = append(problems, At(source, fmt.Sprintf("results of its records are written to topic %q again, so their order would depend on timing: "+
				"write them to another topic, or give From the option Feedback if the loop is what you want", source.Topic)))
		}
	}
	return problems
}

// orderThroughTopics is g.Order with each source behind the sinks that write its topic.
func orderThroughTopics(g *graph.Graph) (order []int) {
	done := map[int]bool{}
	var visit func(id int)
	visit = func(id int) {
		if done[id] {
			return
		}
		done[id] = true
		for _, input := range g.Nodes[id].Inputs {
			visit(input)
		}
		for _, sink := range g.Nodes {
			if feeds(sink, g.Nodes[id]) {
				visit(sink.ID)
			}
		}
		order = append(order, id)
	}
	for _, n := range g.Nodes {
		if n.MergedInto == graph.None && n.Origin == n.ID { // inserted nodes come just before their readers
			visit(n.ID)
		}
	}
	return order
}

// insertStages inserts the topics and the copies of tables, and sets Ordered and Eager.
func insertStages(g *graph.Graph) []Problem {
	s := stager{g: g, copies: map[copyOf]int{}}
	for {
		findOrdered(g) // the copy of a table sees all its updates
		reader, input := s.nextCut()
		if reader == nil {
			return trackKeys(g)
		}
		s.cut(reader, input, s.reason(reader, input))
		if len(s.problems) > 0 {
			return s.problems
		}
	}
}

type stager struct {
	g        *graph.Graph
	copies   map[copyOf]int
	problems []Problem
	paces    map[int]pace
	// parts has the sub-topologies so far. A repartition is in the one that writes it, and len(g.Nodes)+id in the one that reads it.
	parts union
}

// copyOf identifies the copy of a table for a later stage.
type copyOf struct {
	table  int
	reason string
}

// nextCut returns the first node that must not be in one task with one of its inputs, and that input. It returns nil if there is none.
func (s *stager) nextCut() (reader *graph.Node, input int) {
	s.paces = pacesOf(s.g)
	s.parts = newUnion(2 * len(s.g.Nodes))
	for _, id := range orderThroughTopics(s.g) {
		n := s.g.Nodes[id]
		for _, input := range n.Inputs {
			movable := slices.Contains(n.Flows(), input) || slices.Contains(n.Tables, input)
			needsCut := movable && (s.isOutOfStep(n, input) || s.isElsewhere(n, input) || s.feedsOtherInput(n, input))
			if needsCut {
				return n, input
			}
		}
		for _, input := range n.Inputs {
			s.parts.join(id, s.partOf(input))
		}
	}
	return nil, graph.None
}

// isOutOfStep reports whether a node is ordered, and would get the results of an input out of their turns.
func (s *stager) isOutOfStep(n *graph.Node, input int) bool {
	skippedByMutant := mutant.Is(mutant.NoStageAfterCalls) && s.g.Nodes[input].Holds == prop.HoldsCalls
	if !n.Ordered || s.paces[input] == merged || skippedByMutant {
		return false
	}
	// The timers of a task follow the records that it reads, and so do the other users of a store.
	followsTask := firesTimers(n) || slices.ContainsFunc(n.Inputs, func(id int) bool {
		store := s.g.Nodes[id]
		return store.Role == prop.Store && (firesTimers(store) || len(s.g.Readers(id)) > 1)
	})
	return followsTask || paceOfInputs(s.g, n, s.paces) == mixed
}

// isElsewhere reports whether the records of an input are in other partitions than their partners from the other inputs of a node.
func (s *stager) isElsewhere(n *graph.Node, input int) bool {
	return (n.NeedsKey() || leadsToKeyed(s.g, n.ID)) && s.isByKeyWithoutWindow(input) &&
		slices.ContainsFunc(n.Inputs, func(other int) bool { return s.g.Nodes[other].Role != prop.Store && !s.isByKeyWithoutWindow(other) })
}

// isByKeyWithoutWindow reports whether the keys of a node have windows, but are still in the partitions of the keys without them.
func (s *stager) isByKeyWithoutWindow(id int) bool {
	switch n := s.g.Nodes[id]; {
	case len(n.Flows()) == 0 && len(n.Tables) == 0, n.Role == prop.Repartition, n.ChangesKey(), n.Emits == prop.WindowUpdates:
		return false
	case n.Windows != nil && n.Emits == prop.Rows:
		return true
	default:
		return s.isByKeyWithoutWindow(n.Inputs[0])
	}
}

// partOf returns the sub-topology in which the results of a node are read.
func (s *stager) partOf(id int) int {
	if s.g.Nodes[id].Role == prop.Repartition {
		id += len(s.g.Nodes)
	}
	return s.parts.find(id)
}

// feedsOtherInput reports whether the sub-topology of an input writes a topic that leads to another input of a node.
func (s *stager) feedsOtherInput(n *graph.Node, input int) bool {
	if len(n.Inputs) == 1 {
		return false
	}
	start := s.partOf(input)
	reached := map[int]bool{}
	for next := []int{start}; len(next) > 0; next = next[1:] {
		for _, from := range s.g.Nodes {
			if (from.Role != prop.Repartition && from.Role != prop.Sink) || s.parts.find(from.ID) != next[0] {
				continue
			}
			for _, to := range s.g.Nodes {
				part := s.partOf(to.ID)
				downstream := (to == from && to.Role == prop.Repartition) || feeds(from, to)
				if downstream && !reached[part] {
					reached[part] = true
					next = append(next, part)
				}
			}
		}
	}
	return slices.ContainsFunc(n.Inputs, func(other int) bool { return s.partOf(other) != start && reached[s.partOf(other)] })
}

// cut puts a topic between a node and one of its inputs, and gives it a copy if it looks that input up.
func (s *stager) cut(n *graph.Node, input int, reason string) {
	g := s.g
	flows := slices.Contains(n.Flows(), input)
	name := s.nameBefore(input) + "-for-" + reason
	if slices.Contains(n.Tables, input) {
		table := s.copy(n, input, reason)
		replace(n.Tables, input, table)
		n.Ordered = true
		name += "-updates"
		if !flows { // it must get an update after the copy has
			replace(n.Inputs, input, table)
			return
		}
		n.Inputs = append(n.Inputs, table)
		n.Lookups++
	}
	if from := g.Nodes[input]; !g.Nodes[from.Origin].Encodes && from.Role == prop.Step && from.Keys == prop.ByKey && from.State == prop.Stateless &&
		from.Emits != prop.Rows && from.Lookups == 0 {
		// The steps of a cogroup pass on functions, so the topics go in front of them.
		for port := range from.Inputs {
			s.cut(from, from.Inputs[port], reason)
		}
		return
	}
	if port := slices.Index(n.Inputs, input); port > 0 && !slices.Contains(n.Tables, input) && len(n.Tables) == 0 {
		name += fmt.Sprint("-", port+1)
	}
	topic := s.topic(n, input, name)
	topic.Place = n.Place
	replace(n.Inputs, input, topic.ID)
}

func replace(ids []int, old, with int) {
	for i, id := range ids {
		if id == old {
			ids[i] = with
		}
	}
}

// topic adds a repartition of the results of a node. reader is the operator that needs it.
func (s *stager) topic(reader *graph.Node, from int, name string) *graph.Node {
	origin := s.g.Nodes[s.g.Nodes[from].Origin]
	const why = "to get its input in order, it needs the internal topic %q, but %s: %s"
	remedy := "put a Repartition with a name of its own in front of it"
	if len(reader.Tables) > 0 && reader.Store == nil {
		remedy = "give it a name with the option Named"
	}
	switch complaint := nameComplaint(name, state.MaxNameLength); {
	case !origin.Encodes:
		s.problems = append(s.problems, At(reader, fmt.Sprintf(why, name, fmt.Sprintf("the serde for the results of %q would lose data", origin.Name),
			"put a Repartition with a ValueSerde in front of it, or export the fields of their type")))
	case complaint != "":
		s.problems = append(s.problems, At(reader, fmt.Sprintf(why, name, "that name "+complaint, remedy)))
	case slices.ContainsFunc(s.g.Nodes, func(n *graph.Node) bool {
		return (n.Role == prop.Repartition && n.Topic == name) || (n.Store != nil && n.Store.Name == name)
	}):
		s.problems = append(s.problems, At(reader, fmt.Sprintf(why, name, "another operator needs a topic or store of that name", remedy)))
	}
	topic := s.g.Nodes[s.g.Add(graph.Node{
		Name: name + ".repartition", Kind: graph.Repartition, Properties: graph.Repartitions, Inputs: []int{from}, Site: reader.Site,
		Topic: name, DeadLetter: origin.TopicDeadLetter,
	})]
	topic.Origin = origin.ID
	return topic
}

// copy returns a node that has the rows of a table in a later stage. It emits nothing that an operator reads.
func (s *stager) copy(reader *graph.Node, id int, reason string) int {
	if known, found := s.copies[copyOf{id, reason}]; found {
		return known
	}
	table := s.g.Nodes[id]
	n := *table
	n.Name = table.Name + "-for-" + reason
	n.Durable = false
	n.Formerly = ""
	n.Ordered = false
	n.Tables = nil
	switch {
	case table.Store == nil: // it is computed from other tables at each lookup, and so is its copy
		for _, from := range table.Tables {
			n.Tables = append(n.Tables, s.copy(reader, from, reason))
		}
		n.Inputs = slices.Clone(n.Tables)
		n.Lookups = len(n.Tables)
	case table.Store.Kind == state.Versioned: // its updates lack the versions that change only the past, so the copy gets its input
		n.Name = table.Store.Name + "-for-" + reason
		topic := s.topic(reader, table.Inputs[0], n.Name)
		topic.Place = table.Place
		n.Inputs = []int{topic.ID}
	default:
		name := table.Store.Name + "-for-" + reason
		topic := s.topic(reader, id, name)
		topic.Place = -1 // the table has the new row before any of its readers gets the update
		if mutant.Is(mutant.CopyUpdatedLast) {
			topic.Place = len(s.g.Nodes)
		}
		n = graph.Node{
			Name: name, Kind: "copy", Inputs: []int{topic.ID}, Site: table.Site, Store: table.Store, Layout: table.Layout, Types: table.Types,
			Routing: table.Routing, Detail: "copy of " + table.Name, Properties: graph.PlainTables,
		}
	}
	if n.Store != nil {
		n.Store = new(*n.Store)
		n.CopyOf = table.Store.Name
		n.Store.Name = n.Name
		n.Store.Topic = ""
		n.StoreSuffix = ""
	}
	added := s.g.Nodes[s.g.Add(n)]
	added.Origin = table.Origin
	s.copies[copyOf{id, reason}] = added.ID
	return added.ID
}

// nameBefore returns the name of the last store or topic on the way to a node. Unlike the default name of an operator, it does not
// change when the program does.
func (s *stager) nameBefore(id int) string {
	switch n := s.g.Nodes[id]; {
	case n.Role == prop.Source, n.Role == prop.Repartition:
		return n.Topic
	case n.Store != nil:
		return n.Store.Name
	case n.Named:
		return n.Name
	default:
		return s.nameBefore(n.Inputs[0])
	}
}

// reason returns the part of a name that says for what a topic or a copy is: the operator that needs it, or what that combines it with.
func (s *stager) reason(n *graph.Node, input int) string {
	if n.Store != nil || n.Named {
		return s.nameBefore(n.ID)
	}
	if at := slices.IndexFunc(n.Inputs, func(other int) bool { return other != input }); at >= 0 {
		return s.nameBefore(n.Inputs[at])
	}
	return string(n.Kind)
}
