package pass

import (
	"fmt"
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
)

// This file divides a program into stages, so that each ordered operator can receive its records in turn order.
//
// A task orders records only as it reads them: it merges and sorts its input topics before any operator runs. There
// are two cases where that isn't enough.
//
// First, an operator inside the task can delay records. While a payment waits for a call, the task carries on and
// changes the table that the payment will look up next. So the call's results go through a topic, and the lookup
// moves to a later stage, which sorts them:
//
//	payments -> call -> [call-for-accounts] -> lookup
//	                               accounts -----^
//
// Second, a task cannot wait for a topic that it feeds. A payment that looks up its sender and then its receiver
// would return to a table that has long since moved on. So the later stage gets its own copy of the table:
//
//	payments -> lookup -> [by-receiver] -----------------> lookup
//	accounts -----^-----> [accounts-for-by-receiver] -> copy --^
//
// After this pass, the sub-topologies form no cycles. Operators are assigned in declaration order, so appending an
// operator doesn't move earlier ones to another stage.

// pace describes the order in which a node emits its results. It is one of the two constants below, or the ID of an
// aggregation that emits on close. Such an aggregation emits in turn order, but only when the watermark allows, so
// its results are out of step with other records.
type pace int

const (
	// merged means that results are emitted while the task processes the record that caused them. They are in order as
	// long as the task merges its inputs.
	merged pace = -1 - iota
	// mixed means that results are in no particular order.
	mixed
)

// pacesOf returns the pace of each node.
func pacesOf(g *graph.Graph) map[int]pace {
	paces := map[int]pace{}
	for _, n := range g.Order() {
		paces[n.ID] = paceOf(g, n, paces)
	}
	return paces
}

// paceOf returns the pace of a node. paces must have those of the nodes upstream.
func paceOf(g *graph.Graph, n *graph.Node, paces map[int]pace) pace {
	switch {
	case n.Role == prop.Repartition:
		return merged
	case n.Role == prop.LateOutput:
		return paceOfInputs(g, g.Nodes[n.Inputs[0]], paces)
	case n.Holds == prop.HoldsWindows && n.Emits == prop.Rows:
		return pace(n.ID)
	case n.Final() && !firesTimers(n), n.Holds == prop.HoldsCalls:
		return mixed
	}
	return paceOfInputs(g, n, paces)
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

// checkCycles reports sources that read their own results without the Feedback option.
func checkCycles(g *graph.Graph) (problems []Problem) {
	topics := g.Topics()
	cycleOf := walk.Components(len(g.Nodes), func(id int) []int { return inputsThroughTopics(g.Nodes[id], topics) })
	for _, source := range g.Nodes {
		if slices.ContainsFunc(topics.Feeding(source), func(sink *graph.Node) bool { return cycleOf[sink.ID] == cycleOf[source.ID] }) {
			problems = append(problems, At(source, fmt.Sprintf("results of its records are written to topic %q again, so their order would depend on timing: "+
				"write them to another topic, or give From the option Feedback if the loop is what you want", source.Topic)))
		}
	}
	return problems
}

// inputsThroughTopics returns the inputs of a node. For a source, those are the sinks that write its topic.
func inputsThroughTopics(n *graph.Node, topics graph.Topics) []int {
	inputs := slices.Clip(n.Inputs)
	for _, sink := range topics.Feeding(n) {
		inputs = append(inputs, sink.ID)
	}
	return inputs
}

// insertStages inserts the topics and table copies that let each ordered operator receive its input in order. It also
// sets Ordered and Eager.
//
// It places the declared nodes in sub-topologies one by one, each after the nodes upstream of it. If a node needs a cut,
// the cut can affect nodes that are already placed. For example, a new copy needs every update of its table, so the table
// becomes ordered. The pass then takes back its steps as far as the first affected node, and continues from there.
func insertStages(g *graph.Graph) []Problem {
	orderCommands(g)
	s := newStager(g)
	for s.step < len(g.Nodes) {
		s.marks[s.step] = s.journal.mark()
		var reader *graph.Node
		var input int
		if n := g.Nodes[s.step]; n.MergedInto == graph.None && n.Origin == n.ID { // inserted nodes are placed for their readers
			reader, input = s.place(n)
		}
		if reader == nil {
			s.step++
			continue
		}
		s.cutAndGoBack(reader, input)
		if len(s.problems) > 0 {
			return s.problems
		}
	}
	return trackKeys(g)
}

type stager struct {
	g        *graph.Graph
	topics   graph.Topics
	ordering ordering
	keyed    keyedPaths
	copies   map[copyOf]int
	// names holds the names of all stores and repartition topics.
	names    map[string]bool
	problems []Problem

	// step is the ID of the declared node that is being placed. marks has the journal's position at the start of each step.
	step    int
	marks   map[int]int
	journal *journal
	// placedIn has the step in which each node was placed, and parts has the sub-topologies that those nodes form.
	placedIn map[int]int
	parts    *parts
	// paces and byKeyWithoutWindow are valid for the placed nodes.
	paces              map[int]pace
	byKeyWithoutWindow map[int]bool
	// rewired lists the nodes whose inputs the current cut has changed.
	rewired []*graph.Node
}

func newStager(g *graph.Graph) *stager {
	s := &stager{
		g: g, topics: g.Topics(), ordering: findOrdered(g), keyed: newKeyedPaths(g), copies: map[copyOf]int{}, names: map[string]bool{},
		marks: map[int]int{}, journal: &journal{}, placedIn: map[int]int{}, paces: map[int]pace{}, byKeyWithoutWindow: map[int]bool{},
	}
	s.parts = newParts(s.journal)
	for _, n := range g.Nodes {
		if n.Role == prop.Repartition {
			s.names[n.Topic] = true
		} else if n.Store != nil {
			s.names[n.Store.Name] = true
		}
	}
	return s
}

// copyOf identifies the copy of a table for a later stage.
type copyOf struct {
	table  int
	reason string
}

// place places a node, after the nodes upstream of it. It stops at the first node that can't share a task with one of its
// inputs, and returns both. reader is nil if there is no such node.
func (s *stager) place(n *graph.Node) (reader *graph.Node, input int) {
	if _, isPlaced := s.placedIn[n.ID]; isPlaced {
		return nil, graph.None
	}
	for _, id := range inputsThroughTopics(n, s.topics) {
		if reader, input := s.place(s.g.Nodes[id]); reader != nil {
			return reader, input
		}
	}
	if input := s.inputToCut(n); input != graph.None {
		return n, input
	}
	s.paces[n.ID] = paceOf(s.g, n, s.paces)
	s.byKeyWithoutWindow[n.ID] = s.isByKeyWithoutWindow(n)
	s.parts.add(n, s.g.At(n.Inputs), s.topics.Feeding(n))
	s.placedIn[n.ID] = s.step
	s.journal.note(func() { delete(s.placedIn, n.ID) })
	return nil, graph.None
}

// inputToCut returns the first input with which a node can't share a task, or None.
func (s *stager) inputToCut(n *graph.Node) int {
	hasPlainKeys := slices.ContainsFunc(n.Inputs, func(id int) bool { return s.g.Nodes[id].Role != prop.Store && !s.byKeyWithoutWindow[id] })
	feedsOtherInput := s.parts.feedsAnotherOf(s.g.At(n.Inputs))
	for port, input := range n.Inputs {
		if movable := port < len(n.Flows()) || slices.Contains(n.Tables, input); !movable {
			continue
		}
		isElsewhere := hasPlainKeys && s.byKeyWithoutWindow[input] && s.keyed.leadsToKeyed(n.ID) // it is partitioned differently
		if s.isOutOfStep(n, input) || isElsewhere || feedsOtherInput(s.g.Nodes[input]) {
			return input
		}
	}
	return graph.None
}

// cutAndGoBack makes a cut, and returns to the earliest step whose outcome that may change.
func (s *stager) cutAndGoBack(reader *graph.Node, input int) {
	goBackTo := func(n *graph.Node) {
		if step, isPlaced := s.placedIn[n.ID]; isPlaced {
			s.step = min(s.step, step)
		}
	}
	before := len(s.g.Nodes)
	s.rewired = nil
	s.cut(reader, input, s.reason(reader, input))
	for _, n := range slices.Concat(s.rewired, s.g.Nodes[before:]) {
		goBackTo(n)
		s.ordering.update(n, func(ordered *graph.Node) {
			if slices.ContainsFunc(ordered.Inputs, func(input int) bool { return s.isOutOfStep(ordered, input) }) {
				goBackTo(ordered)
			}
		})
	}
	s.journal.undoTo(s.marks[s.step])
}

// isOutOfStep reports whether n is an ordered node that would receive input's results out of order.
func (s *stager) isOutOfStep(n *graph.Node, input int) bool {
	if !n.Ordered || s.paces[input] == merged {
		return false
	}
	// Timers and shared stores advance with the task's input, so a node that uses them can't accept delayed results.
	followsTask := firesTimers(n) || slices.ContainsFunc(n.Inputs, func(id int) bool {
		store := s.g.Nodes[id]
		return store.Role == prop.Store && (firesTimers(store) || len(s.g.Readers(id)) > 1)
	})
	return followsTask || paceOfInputs(s.g, n, s.paces) == mixed
}

// isByKeyWithoutWindow reports whether a node emits windowed keys that are still partitioned by the underlying key.
func (s *stager) isByKeyWithoutWindow(n *graph.Node) bool {
	switch {
	case len(n.Flows()) == 0 && len(n.Tables) == 0, n.Role == prop.Repartition, n.ChangesKey(), n.Emits == prop.WindowUpdates:
		return false
	case n.Windows != nil && n.Emits == prop.Rows:
		return true
	default:
		return s.byKeyWithoutWindow[n.Inputs[0]]
	}
}

// cut inserts a topic between n and one of its inputs. If n looks up that input as a table, it gets its own copy of
// the table.
func (s *stager) cut(n *graph.Node, input int, reason string) {
	g := s.g
	s.rewired = append(s.rewired, n)
	s.keyed.forget(input)
	flows := slices.Contains(n.Flows(), input)
	name := nameBefore(s.g, input) + "-for-" + reason
	if slices.Contains(n.Tables, input) {
		table := s.copy(n, input, reason)
		graph.Replace(n.Tables, input, table)
		n.Ordered = true
		name += "-updates"
		if !flows { // n doesn't receive updates, so the copy is all it needs
			g.ReplaceInput(n, input, table)
			return
		}
		g.SetInputs(n, append(slices.Clone(n.Inputs), table))
		n.Lookups++
	}
	if from := g.Nodes[input]; !g.Nodes[from.Origin].Encodes && from.Role == prop.Step && from.Keys == prop.ByKey && from.State == prop.Stateless &&
		from.Emits != prop.Rows && from.Lookups == 0 {
		// Cogroup steps emit functions, which can't be encoded, so insert the topics upstream of the steps.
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
	g.ReplaceInput(n, input, topic.ID)
}

// topic adds a repartition of the results of a node. reader is the operator that needs it.
func (s *stager) topic(reader *graph.Node, from int, name string) *graph.Node {
	origin := s.g.Nodes[s.g.Nodes[from].Origin]
	const why = "to get its input in order, it needs the internal topic %q, but %s: %s"
	remedy := "add a Repartition with its own name before it"
	if len(reader.Tables) > 0 && reader.Store == nil {
		remedy = "give it a name with the option Named"
	}
	switch complaint := nameComplaint(name, state.MaxNameLength); {
	case !origin.Encodes:
		s.problems = append(s.problems, At(reader, fmt.Sprintf(why, name, fmt.Sprintf("the serde for the results of %q would lose data", origin.Name),
			"add a Repartition with a ValueSerde before it, or export the fields of the result type")))
	case complaint != "":
		s.problems = append(s.problems, At(reader, fmt.Sprintf(why, name, "that name "+complaint, remedy)))
	case s.names[name]:
		s.problems = append(s.problems, At(reader, fmt.Sprintf(why, name, "another operator needs a topic or store of that name", remedy)))
	}
	s.names[name] = true
	topic := s.g.Nodes[s.g.Add(graph.Node{
		Name: name + ".repartition", Kind: graph.Repartition, Properties: graph.Repartitions, Inputs: []int{from}, Site: reader.Site,
		Topic: name, DeadLetter: origin.TopicDeadLetter,
	})]
	topic.Origin = origin.ID
	return topic
}

// copy returns a node that mirrors a table in a later stage. The copy is used only for lookups.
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
	case table.Store == nil: // a derived table is computed on each lookup, and so is its copy
		for _, from := range table.Tables {
			n.Tables = append(n.Tables, s.copy(reader, from, reason))
		}
		n.Inputs = slices.Clone(n.Tables)
		n.Lookups = len(n.Tables)
	case table.Store.Kind == state.Versioned: // the table doesn't emit out-of-order versions, so feed the copy from the table's input
		n.Name = table.Store.Name + "-for-" + reason
		topic := s.topic(reader, table.Inputs[0], n.Name)
		topic.Place = table.Place
		n.Inputs = []int{topic.ID}
	default:
		name := table.Store.Name + "-for-" + reason
		topic := s.topic(reader, id, name)
		topic.Place = -1 // update the copy before the table's other readers see the update
		n = graph.Node{
			Name: name, Kind: "copy", Inputs: []int{topic.ID}, Site: table.Site, Store: table.Store, Layout: table.Layout, Types: table.Types,
			Routing: table.Routing, Rewrite: table.Rewrite, Detail: "copy of " + table.Name, Properties: graph.PlainTables,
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

// nameBefore returns the name of the nearest store, topic or explicitly named operator at or upstream of a node.
// Unlike an operator's default name, it is stable when the program changes.
func nameBefore(g *graph.Graph, id int) string {
	switch n := g.Nodes[id]; {
	case n.Role == prop.Source, n.Role == prop.Repartition:
		return n.Topic
	case n.Store != nil:
		return n.Store.Name
	case n.Named:
		return n.Name
	default:
		return nameBefore(g, n.Inputs[0])
	}
}

// reason returns the X in a generated name such as "accounts-for-X". X is the name of the operator that needs the
// topic or copy. If that operator has no stable name, X comes from its other input.
func (s *stager) reason(n *graph.Node, input int) string {
	if n.Store != nil || n.Named {
		return nameBefore(s.g, n.ID)
	}
	if at := slices.IndexFunc(n.Inputs, func(other int) bool { return other != input }); at >= 0 {
		return nameBefore(s.g, n.Inputs[at])
	}
	return string(n.Kind)
}
