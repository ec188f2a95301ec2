package replay

import (
	"fmt"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/kafka/record"
	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/state"
)

// graph holds a plan's operators, each linked to its upstream operators.
type graph struct {
	inputs  []*input
	outputs []*output
	// writers has the operators that write each topic, by its full name.
	writers map[string][]*node
}

// node is an operator.
type node struct {
	plan.Operator
	// flows lists the operators that send records to this one. tables lists the tables in which it looks up rows.
	flows, tables []*node
	// stores lists a processor's stores. Other processors may write to them too.
	stores []*node
	// input is set for the source of an input topic.
	input *input
	// spec describes its store, if it has one.
	spec  state.Spec
	graph *graph
}

// input is an input topic. [replay.survey] fills in its event times.
type input struct {
	plan.Source
	codec *plan.Codec
	node  *node
	// table is set if the topic feeds a table, which also needs the records before the range.
	table bool
	// pastEnd is set if records after the range can change results within it. An out-of-order record is processed after
	// newer records, so it can see their effects in a table or a processor's store.
	pastEnd bool
	// since is the event time from which the replay's input is complete. It equals earliest if nothing is missing.
	since int64
	// newest is the highest partition time. passed is the lowest partition time at the deployed app's committed offsets.
	newest, passed int64
	// compacted is set if the cluster compacts the topic, and truncated if it has deleted its beginning.
	compacted, truncated bool
}

// output is a topic or a sink with results.
type output struct {
	plan.Topic
	codec *plan.Codec
	// name is the topic's or sink's name in the report. topic is the full topic name.
	name, topic string
	writers     []*node
	// table is set if only the last record of each key counts.
	table bool
}

func newGraph(p *plan.Physical, app string) *graph {
	g := &graph{writers: map[string][]*node{}}
	nodes := map[string]*node{}
	for _, s := range p.SubTopologies {
		for _, o := range s.Operators {
			if nodes[o.Name] == nil || len(o.Inputs) > 0 { // a repartition also appears on its reading side, without inputs
				nodes[o.Name] = &node{Operator: o, graph: g}
			}
			for _, store := range s.Stores {
				if store.Name == o.Store {
					nodes[o.Name].spec = store
				}
			}
		}
	}
	for _, n := range nodes {
		n.connect(nodes)
	}
	for _, s := range p.SubTopologies {
		for _, source := range s.Sources {
			n := nodes[source.Operator]
			if !source.Internal {
				n.input = &input{Source: source, codec: source.NewCodec(p.Registry), node: n, since: earliest, newest: earliest, passed: latest}
				g.inputs = append(g.inputs, n.input)
			}
		}
		for _, sink := range s.Sinks {
			if !sink.DeadLetter && (!sink.Internal || sink.Target != nil) {
				g.addOutput(sink.Topic, sink.FullName(app), nodes[sink.Operator])
			}
		}
	}
	for _, n := range nodes {
		n.markInputs()
	}
	for _, o := range g.outputs {
		o.writers = g.writers[o.topic]
		o.codec = o.NewCodec(p.Registry)
		o.table = p.Declared[o.topic].Compacted || all(o.writers, func(n *node) bool { return n.hasRows(o.codec.Windowed) })
	}
	slices.SortFunc(g.outputs, func(a, b *output) int { return strings.Compare(a.name, b.name) })
	return g
}

func (n *node) connect(nodes map[string]*node) {
	for i, name := range n.Inputs {
		switch before := nodes[name]; {
		case before.Role == prop.Store:
			n.stores = append(n.stores, before)
		case i > 0 && (i >= len(n.Inputs)-n.Lookups || n.Holds == prop.HoldsUnmatched):
			n.tables = append(n.tables, before)
		default:
			n.flows = append(n.flows, before)
		}
	}
}

func (g *graph) addOutput(t plan.Topic, fullName string, writer *node) {
	if g.writers[fullName] == nil {
		g.outputs = append(g.outputs, &output{Topic: t, name: t.Name, topic: fullName})
	}
	g.writers[fullName] = append(g.writers[fullName], writer)
}

// keep removes all outputs except the named ones. If names is empty, it keeps them all.
func (g *graph) keep(names []string) error {
	var known []string
	for _, o := range g.outputs {
		known = append(known, o.name)
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return fmt.Errorf("the topology has no output %q: use one of %s", name, strings.Join(known, ", "))
		}
	}
	g.outputs = slices.DeleteFunc(g.outputs, func(o *output) bool { return len(names) > 0 && !slices.Contains(names, o.name) })
	return nil
}

// markInputs marks the inputs from which the operator needs records outside the range.
func (n *node) markInputs() {
	for _, before := range upstream(n.tables...) {
		if in := before.input; in != nil {
			in.table = true
			in.pastEnd = true
		}
	}
	isTable := n.Past == prop.LatestRow
	readsPastEnd := len(n.stores) > 0 || n.Past == prop.OwnResults
	if !isTable && !readsPastEnd {
		return
	}
	for _, before := range upstream(n) {
		if in := before.input; in != nil {
			in.table = in.table || isTable
			in.pastEnd = in.pastEnd || readsPastEnd
		}
	}
}

// upstream returns the given operators and everything upstream of them.
func upstream(last ...*node) []*node {
	return walk.From(last, func(n *node) []*node { return slices.Concat(n.flows, n.tables, n.stores) })
}

// isLoop reports whether a topic's records can flow back into the same topic. If so, another producer must write its
// first records.
func (g *graph) isLoop(topic string) bool {
	inputsOf := func(output string) (inputs []string) {
		for _, n := range upstream(g.writers[output]...) {
			if n.Role == prop.Source {
				inputs = append(inputs, n.Topic)
			}
		}
		return inputs
	}
	return slices.Contains(walk.From(inputsOf(topic), inputsOf), topic)
}

// feed makes an input read the replay's own results instead of the recorded topic.
func (g *graph) feed(in *input) {
	in.node.input = nil
	if !g.isLoop(in.Name) {
		in.node.flows = g.writers[in.Name]
	}
	g.inputs = slices.DeleteFunc(g.inputs, func(other *input) bool { return other == in })
}

func all(nodes []*node, f func(*node) bool) bool {
	return !slices.ContainsFunc(nodes, func(n *node) bool { return !f(n) })
}

// keepsRows reports whether the operator emits exactly one record per input record, with the same key.
func (n *node) keepsRows() bool { return n.Emits == prop.OneEach && !n.ChangesKey() }

// leavesTable reports whether the operator turns the updates of a table into a stream.
func (n *node) leavesTable() bool { return n.Emits == prop.Updates || n.Emits == prop.WindowUpdates }

// isFinal reports whether the operator, which belongs to a table, emits each row once.
func (n *node) isFinal() bool {
	return n.Final() || (n.Emits == prop.MappedRows && n.flows[0].isFinal())
}

// hasRows reports whether each of the operator's records replaces earlier records with the same key. That is true of
// table updates. It is also true of final window results if the key includes the window, because they replace
// provisional results.
func (n *node) hasRows(windowed bool) bool {
	switch {
	case n.leavesTable():
		return (windowed && n.Emits == prop.Updates) || !n.flows[0].isFinal()
	case n.Emits == prop.OneEach || n.Emits == prop.Subset:
		return n.flows[0].hasRows(windowed && !n.ChangesKey()) // after re-keying, several rows can share a key
	}
	return false
}

// comesFromEntity reports whether an event-sourced entity writes the output.
func (o *output) comesFromEntity() bool {
	return slices.ContainsFunc(upstream(o.writers...), func(n *node) bool { return n.spec.Kind == state.Events })
}

// mayBeBackdated reports whether a result can have an earlier time than the input that caused it. A processor can set any
// time on the records that it sends to its side outputs.
func (o *output) mayBeBackdated() bool {
	return slices.ContainsFunc(upstream(o.writers...), func(n *node) bool { return n.Role == prop.SideOutput })
}

// followsCalls reports whether the output's results can wait for a call.
func (o *output) followsCalls() bool {
	return slices.ContainsFunc(upstream(o.writers...), func(n *node) bool { return n.Holds == prop.HoldsCalls })
}

// hasOverlappingWindows reports whether a result's time can belong to several upstream windows.
func (o *output) hasOverlappingWindows() bool {
	return slices.ContainsFunc(upstream(o.writers...), func(n *node) bool {
		w := n.Windows
		if w == nil {
			return false
		}
		isHopping := w.AdvanceMS > 0 && w.AdvanceMS < w.SizeMS
		return isHopping || w.Kind == plan.SlidingWindows
	})
}

// mixesKeys reports whether records with the same key can reach the output along different paths.
func (o *output) mixesKeys() bool {
	return len(o.writers) > 1 || slices.ContainsFunc(upstream(o.writers...), func(n *node) bool {
		return n.ChangesKey() || len(n.flows) > 1 || (n.input != nil && n.input.Partitioner != record.KafkaHash)
	})
}

// isCompactedStream reports whether the output is a stream written to a compacted topic. Only each key's last record
// survives there, so the output is compared like a table.
func (o *output) isCompactedStream() bool {
	return o.table && !all(o.writers, func(n *node) bool { return n.hasRows(o.codec.Windowed) })
}

// doubts lists the reasons why even an unchanged program could produce different results for this output.
func (o *output) doubts() (doubts []string) {
	add := func(format string, arguments ...any) { doubts = append(doubts, fmt.Sprintf(format, arguments...)) }
	var direct []*node // operators whose updates reach the output one for one
	for _, n := range o.writers {
		for n.keepsRows() {
			n = n.flows[0]
		}
		direct = append(direct, n)
	}
	if o.isCompactedStream() && o.mixesKeys() {
		add("the topic is compacted, so only the last record of a key counts, but the records of a key come from several places in no fixed order")
	}
	for _, n := range upstream(o.writers...) {
		switch in := n.input; {
		case n.leavesTable() && !n.flows[0].isFinal() && !(o.table && n.Emits == prop.Updates && slices.Contains(direct, n)):
			add("the individual updates of %q reach downstream operators, and which updates a table emits depends on when it commits", n.flows[0].Name)
		case n.Calls == prop.GlobalLookup:
			add("%q looks up the %s as it is now, and not as it was", n.Name, n.Detail)
		case n.Calls == prop.ForAnswers:
			add("%q makes its calls now, and may get other answers", n.Name)
		case n.Past == prop.OwnResults:
			add("%q does not know which records had passed it before the replay begins", n.Name)
		case n.Holds == prop.HoldsSamples:
			add("it is not known how long the rules of %q wait, so the deployed app may not have emitted its last intervals", n.Name)
		case n.spec.Topic != "":
			add("the permanent store %q begins empty, and not with the records of topic %q", n.Store, n.spec.Topic)
		case n.Holds == prop.HoldsTimers: // the timers' processor is reported instead
		case n.Clock != prop.NoClock && n.Holds != prop.HoldsUnmatched: // a join's wait for unmatched records is already covered by node.widen
			add("%q uses the clock", n.Name)
		case n.TTL.MS > 0:
			add("the rows of %q expire, and the deployed app may have removed others by now", n.Name)
		case in != nil && in.compacted:
			add("topic %q is compacted, so it may have lost values that the deployed app has seen", in.Name)
		case in != nil && in.table && in.truncated:
			add("retention has deleted the beginning of topic %q, so its table can lack rows", in.Name)
		}
	}
	return doubts
}
