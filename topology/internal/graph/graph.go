// Package graph is the logical graph of a topology. It has one node for each operator, with the
// attributes that the DSL declares and the facts that the passes of the compiler find. It has no
// user code: package topology keeps that by node.
//
// The text form has one line for each node, in the order of records. Facts follow the bar:
//
//	name: kind <- input, input attribute attribute=value | fact fact=value
package graph

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/internal/engine/rollupinfo"
	"github.com/leatlog/leat/state"
)

// None is the id of a node that does not exist.
const None = -1

// Kind is the kind of an operator, named like its function in the DSL. It is a label for people: the passes read only the properties.
type Kind string

// The kinds that several packages use.
const (
	// Source reads a topic.
	Source Kind = "from"
	// Sink writes a topic.
	Sink Kind = "to"
	// GroupBy sets a new key for the operators that read it.
	GroupBy Kind = "group-by"
	// GroupByKey groups records by the key that they have.
	GroupByKey Kind = "group-by-key"
	// Repartition writes to an internal topic and reads it, so that all records of a key are in one partition.
	Repartition Kind = "repartition"
	// Count counts records, and does not read their values.
	Count Kind = "count"
)

// Repartitions are the properties of a repartition, which both the DSL and the passes create.
var Repartitions = prop.Pure(prop.Repartition, prop.SameKeys, prop.OneEach)

// PlainTables are the properties of a table that keeps the last value of each key, which both the DSL and the passes create.
var PlainTables = prop.Properties{
	Role: prop.Step, Keys: prop.ByKey, Emits: prop.Rows, Order: prop.TimeOrder, State: prop.FromInputs, Past: prop.LatestRow,
	Holds: prop.HoldsNothing, Time: prop.Timeless, Clock: prop.NoClock, Calls: prop.NoCalls,
}

// Node is one operator.
type Node struct {
	// ID is the node's index in Graph.Nodes.
	ID int
	// Name is unique in the topology.
	Name string
	Kind Kind
	// Inputs are the nodes that it reads, in the order of its ports.
	Inputs []int
	// Lookups is how many of the last Inputs it only looks up. Their records do not flow to it.
	Lookups int
	// Tables are the inputs whose rows it looks up, whether their updates flow to it or not. Enriches is set if it does so for the
	// records of a stream, which is its first input.
	Tables   []int
	Enriches bool
	// Place orders the readers of a node, which get each record one after the other. It is the ID, unless a pass inserted the node
	// in front of another reader.
	Place int

	// Properties say what the operator is. Each of them must be set.
	prop.Properties

	// Attributes, set by the DSL.

	// Durable is set if the user chose the name, and a store or an internal topic has it.
	Durable bool
	// Named is set if the user chose the name, although no store or topic has it.
	Named bool
	// Formerly is the name of the store or internal topic in the cluster, or "" if it is Name.
	Formerly string
	// These are described in [plan.Operator].
	Version                 int
	VersionPast             plan.Past
	WithHistory, AppendOnly bool
	// Topic is the topic that a Source reads or a Sink writes.
	Topic string
	// Partitioner is the partitioner of the producers of a Source, or "" for that of Kafka's Java client.
	Partitioner string
	// Latest is set if a Source without a committed offset starts at the end.
	Latest bool
	// IdleTimeout, Guards and LoadFirst are those of plan.Source, for a Source.
	IdleTimeout time.Duration
	Guards      plan.Guards
	LoadFirst   bool
	// HasSnapshot is set if the topic of a Source has the marked snapshot of a table.
	HasSnapshot bool
	// Disorder is the bound within which the records of a Source are sorted by event time, or 0.
	Disorder time.Duration
	// Handover is set for a Sink that writes a plan.Handover, and for a Source that uses it. A pass can clear it.
	Handover bool
	// Feedback is set for a Source that gets results of its own records, so that no operator can wait for it.
	Feedback bool
	// Partitions is the number of partitions of the repartition topic, or 0 if the app chooses it.
	Partitions int32
	// KeepsValues is set if the operator passes records on at once and with their values, and its functions get only copies of them.
	KeepsValues bool
	// IgnoresValues is set if it only needs to know whether a value is null, as a count does.
	IgnoresValues bool
	// Wait is how long it can keep a record or an update that is in no window, in event time.
	Wait time.Duration
	// Behind returns the event time before which it has emitted all results, for the event time of its input. It is nil if that is
	// the same time. See [Graph.EventTime].
	Behind func(eventTime int64) int64
	// Expires returns the event time of the operator from which a record at one of its inputs can no longer have its full effect, because
	// a window has closed or the history has passed. It is nil if records of any age have that.
	Expires func(timestamp int64, input int) int64
	// OutsideOfModel names its options whose effect the input does not determine, as far as no other attribute shows them.
	OutsideOfModel []string
	// HasMerger is set for an aggregation whose Merger the program has written.
	HasMerger bool
	// Punctuates is set for a processor with a punctuation by event time.
	Punctuates bool
	// Sorts is set if the program has asked for the order of its records to be kept, also behind later repartitions.
	Sorts bool
	// SkipsUpdates is set for the updates of a table if they go only to a topic or sink, where the last one of each key is enough.
	SkipsUpdates bool
	// Encodes is set if its results have serdes with which a pass can put them into a topic. TopicDeadLetter is the DeadLetter of that topic.
	Encodes         bool
	TopicDeadLetter string
	// Mergeable is set for an aggregation that can merge the aggregates of parts of its records, in any order.
	Mergeable bool
	// Drops is set for an aggregation that can fail on a record, and whose policy then drops it.
	Drops bool
	// Lossy is set for an aggregation with a Merger if the serdes of its records leave out a field.
	Lossy bool
	// Upserts is set for a Sink whose target replaces the earlier record of a key.
	Upserts bool
	// FinalOnly is set for a Sink whose target can neither replace nor mark a provisional result.
	FinalOnly bool
	// Store is the store of the operator, or nil.
	Store *state.Spec
	// Layout names the layout of its rows if other kinds of operators can continue with them. By default no other kind can.
	Layout string
	// StoreSuffix, Fold and CopyOf are those of plan.Operator.
	StoreSuffix, Fold, CopyOf string
	// Types are the user's types in its store, or in the internal topic that it writes or that a pass may insert behind it.
	Types []plan.StoredType
	// Routing tells a rescale how to redistribute the store. A node with a store must have one.
	Routing Routing
	// DeadLetter is the topic for records that it cannot process, or "".
	DeadLetter string
	// AheadDeadLetter is the topic for records of a Source whose event time is too far ahead, or "".
	AheadDeadLetter string
	// Windows are its windows for the plan, or nil.
	Windows *plan.Windows
	// TTL is the time-to-live of the rows of its store.
	TTL plan.TTL
	// OrdersKeyless is plan.Sink.OrdersKeyless, for a Grouping.
	OrdersKeyless bool
	// Optional is set if a program may ignore its results, although it has no state and makes no calls. Build reports other such nodes.
	Optional bool
	// Site is the file and line of the user's call. Only errors have it: the plan must not change when code moves.
	Site string
	// Detail is a description for people.
	Detail string
	// Rules are those of a metrics rollup.
	Rules []rollupinfo.Rule
	// Origin is the node whose code runs this one. That is the node itself, unless a pass inserted
	// it for another one.
	Origin int

	// Facts, set by the passes.

	// MergedInto is the node that replaces this one, or None. A merged node has no readers, and
	// Order leaves it out. A node that was removed without a replacement has its own ID here.
	MergedInto int
	// KeyChangedBy is the node that changed the keys, so that records can be in the wrong partition, or None.
	KeyChangedBy int
	// Lags is set if records arrive when a cache is flushed, and not while their source record is processed.
	Lags bool
	// Keyed is set if an operator by key relies on the partitions that the producers of a Source chose.
	Keyed bool
	// Ordered is set if it must get its records in the order of their turns. Eager is set if a table emits each update at once,
	// because an operator sees the single updates.
	Ordered, Eager bool
	// Merged is set for a Source or Repartition that its tasks read in order, see plan.Source.Ordered.
	Merged bool
	// InSequence is set for a Repartition whose records must stay in the order in which a task writes them, because they come from state.
	// AsArrived is set too if that state has taken its records as they arrived, so that their turns say nothing about that order.
	InSequence, AsArrived bool
	// ByTimestamp is set for a Sink with Handover whose readers may sort the records of a key by their timestamps.
	ByTimestamp bool
	// HoldsResults is set if the node keeps results until the watermark passes them. Held is also set if one before it does, see
	// plan.Source.Held.
	HoldsResults, Held bool
	// Leaders are the nodes of plan.Source.Leaders, for a Source or Repartition. Leads is set for these.
	Leaders []int
	Leads   bool
	// Awaited is set if the node, or one behind it in the same sub-topology, has results that wait for the watermark.
	Awaited bool
	// BeforeIdleWindows is set if its results reach windows that close by the clock.
	BeforeIdleWindows bool
	// Rank is its plan.Operator.Rank. For a Source or Repartition that is plan.Source.Rank.
	Rank int32
	// Timed is set if the node or one behind it needs a watermark. ReadsTurns is set if it or one behind it compares the turns of its
	// records, as Last does.
	Timed, ReadsTurns bool
	// TimedForOthers is set if it is Timed only because a sink hands time over to other apps.
	TimedForOthers bool
	// Aggregation is the reader of a Repartition that merges the partial aggregates in its topic, or None. Combined is set if
	// this program writes such records.
	Aggregation int
	Combined    bool
	// Compacted is set for a Sink whose topic is declared as compacted.
	Compacted bool
	// Chain is the first node of its chain. The operators of a chain call each other.
	Chain int
	// SubTopology is the sub-topology that runs it. For a Repartition that is the one that writes the topic.
	SubTopology int
}

// Routing says to which key each row of a store belongs.
type Routing struct {
	// Owner finds the key in a row, and KeyFormat is the name of its serde.
	Owner     plan.RowOwner
	KeyFormat string
	// Whole replaces Owner if each new task gets all rows, and forgets what belongs to the others. SharesInput is that of plan.Routing.
	Whole, SharesInput bool
	// Refusal explains why there is no Owner, and what the user can do.
	Refusal string
}

// Missing returns the names of what the node has to declare, but does not.
func (n *Node) Missing() []string {
	missing := n.Properties.Missing()
	if n.Store != nil && n.Routing.Owner == nil && !n.Routing.Whole && n.Routing.Refusal == "" {
		missing = append(missing, "Routing")
	}
	return missing
}

// DeadLetters returns the dead-letter topics of the node.
func (n *Node) DeadLetters() []string {
	return slices.DeleteFunc([]string{n.DeadLetter, n.AheadDeadLetter}, func(topic string) bool { return topic == "" })
}

// SubTopology is a part of the graph that runs in one task.
type SubTopology struct {
	// Nodes are its nodes in the order of records, including the Repartitions that it reads.
	Nodes []int
	// Sources are the Source and Repartition nodes that it reads.
	Sources []int
	// Sinks are the Sink and Repartition nodes that it writes.
	Sinks []int
	// Stores are the nodes with a store.
	Stores []int
	// Copartitioned has groups of indexes into Sources that must have the same number of partitions.
	Copartitioned [][]int
}

// Graph is the graph of a topology. The zero value is empty.
type Graph struct {
	Nodes []*Node
	// SubTopologies are set by a pass.
	SubTopologies []SubTopology
	// WithoutEffects is set for a rebuild, which skips Peek and writes no dead letters.
	WithoutEffects bool
}

// Add adds a node, sets its ID and Origin and clears its facts.
func (g *Graph) Add(n Node) int {
	n.ID = len(g.Nodes)
	n.Origin = n.ID
	n.Place = n.ID
	n.MergedInto = None
	n.KeyChangedBy = None
	n.Aggregation = None
	n.Chain = None
	n.SubTopology = None
	g.Nodes = append(g.Nodes, &n)
	return n.ID
}

// Clone returns a copy that the passes can change.
func (g *Graph) Clone() *Graph {
	clone := &Graph{Nodes: make([]*Node, len(g.Nodes)), SubTopologies: slices.Clone(g.SubTopologies)}
	for i, n := range g.Nodes {
		c := *n
		c.Inputs = slices.Clone(n.Inputs)
		c.Tables = slices.Clone(n.Tables)
		clone.Nodes[i] = &c
	}
	return clone
}

// Flows returns the inputs whose records flow to the node.
func (n *Node) Flows() []int { return n.Inputs[:len(n.Inputs)-n.Lookups] }

// Senders returns the inputs that send records to the node: its flows, or the operator whose side output it is.
func (n *Node) Senders() []int {
	if len(n.Inputs) == n.Lookups {
		return n.Inputs
	}
	return n.Flows()
}

// DurableName returns the name of the store or internal topic of the node.
func (n *Node) DurableName() string {
	if n.Formerly != "" {
		return n.Formerly
	}
	return n.Name
}

// IndexStore returns the second store of a node, or nil if it has none. See plan.IndexSuffix.
func (n *Node) IndexStore() *state.Spec {
	windowsNeedIndex := n.Windows != nil &&
		(n.Windows.Sliced || n.Windows.Kind == plan.SessionWindows || n.Windows.Kind == plan.SlidingWindows)
	if n.TTL.MS == 0 && !windowsNeedIndex {
		return nil
	}
	return &state.Spec{Name: n.Store.Name + plan.IndexSuffix, InMemory: n.Store.InMemory, KeyFormat: plan.IndexFormat, ValueFormat: "none"}
}

// Insert adds n between a node and some of its readers.
func (g *Graph) Insert(node int, readers []int, n Node) int {
	n.Inputs = []int{node}
	n.Site = g.Nodes[node].Site
	id := g.Add(n)
	if len(readers) > 0 {
		g.Nodes[id].Place = g.Nodes[readers[0]].Place
	}
	g.redirect(readers, node, id)
	return id
}

// Merge replaces node id by node into.
func (g *Graph) Merge(id, into int) {
	g.redirect(g.Readers(id), id, into)
	g.Nodes[id].MergedInto = into
}

func (g *Graph) redirect(readers []int, from, to int) {
	for _, reader := range readers {
		inputs := g.Nodes[reader].Inputs
		for port := range inputs {
			if inputs[port] == from {
				inputs[port] = to
			}
		}
	}
}

// EmitsFinalRows reports whether a table emits each row only once, when the row's window closes. A table that maps or
// filters such rows inherits the property.
func (g *Graph) EmitsFinalRows(table int) bool {
	n := g.Nodes[table]
	if n.Emits == prop.MappedRows {
		return g.EmitsFinalRows(n.Inputs[0])
	}
	return n.Emits == prop.Rows && n.Final()
}

// Readers returns the nodes that read a node, in the order in which they get its records.
func (g *Graph) Readers(id int) []int {
	var readers []int
	for _, n := range g.Nodes {
		if n.MergedInto == None && slices.Contains(n.Inputs, id) {
			readers = append(readers, n.ID)
		}
	}
	slices.SortFunc(readers, func(a, b int) int { return cmp.Or(cmp.Compare(g.Nodes[a].Place, g.Nodes[b].Place), cmp.Compare(b, a)) })
	return readers
}

// Receivers returns the readers of a node that get its records, and do not only look it up.
func (g *Graph) Receivers(id int) (list []*Node) {
	for _, reader := range g.Readers(id) {
		if slices.Contains(g.Nodes[reader].Senders(), id) {
			list = append(list, g.Nodes[reader])
		}
	}
	return list
}

// SourcesOf returns the sources and repartitions whose records reach a node within its sub-topology.
func (g *Graph) SourcesOf(id int) []int {
	var found []int
	seen := map[int]bool{}
	var visit func(id int)
	visit = func(id int) {
		for _, input := range g.Nodes[id].Inputs {
			if seen[input] {
				continue
			}
			seen[input] = true
			if role := g.Nodes[input].Role; role == prop.Source || role == prop.Repartition {
				found = append(found, input)
				continue
			}
			visit(input)
		}
	}
	visit(id)
	return found
}

// Order returns all nodes that are not merged, each one after its inputs. If several nodes are
// possible, the lowest id comes first. There are no cycles, because the DSL adds inputs before
// their readers.
func (g *Graph) Order() []int {
	done := make([]bool, len(g.Nodes))
	ready := func(n *Node) bool {
		return n.MergedInto == None && !done[n.ID] &&
			!slices.ContainsFunc(n.Inputs, func(input int) bool { return !done[input] })
	}
	var order []int
	for {
		next := slices.IndexFunc(g.Nodes, ready)
		if next < 0 {
			return order
		}
		done[next] = true
		order = append(order, next)
	}
}

// String returns the text form.
func (g *Graph) String() string {
	var b strings.Builder
	for _, id := range g.Order() {
		n := g.Nodes[id]
		fmt.Fprintf(&b, "%s: %s", n.Name, n.Kind)
		for i, input := range n.Inputs {
			separator := ", "
			if i == 0 {
				separator = " <- "
			}
			b.WriteString(separator + g.Nodes[input].Name)
		}
		for _, word := range n.attributes() {
			b.WriteString(" " + word)
		}
		if facts := g.facts(n); len(facts) > 0 {
			b.WriteString(" | " + strings.Join(facts, " "))
		}
		b.WriteByte('\n')
	}
	for i, s := range g.SubTopologies {
		fmt.Fprintf(&b, "sub-topology %d: sources %s; sinks %s; stores %s", i, g.names(s.Sources), g.names(s.Sinks), g.names(s.Stores))
		for _, group := range s.Copartitioned {
			sources := make([]int, len(group))
			for j, index := range group {
				sources[j] = s.Sources[index]
			}
			b.WriteString("; co-partitioned " + g.names(sources))
		}
		b.WriteByte('\n')
	}
	return b.String()
}

func (n *Node) attributes() []string {
	var words []string
	flag := func(name string, set bool) {
		if set {
			words = append(words, name)
		}
	}
	value := func(name, v string) {
		if v != "" {
			words = append(words, name+"="+v)
		}
	}
	value("topic", n.Topic)
	value("partitioner", n.Partitioner)
	flag("durable", n.Durable)
	value("formerly", n.Formerly)
	flag("changes-key", n.ChangesKey())
	flag("by-key", n.NeedsKey())
	flag("ordered", n.Order == prop.TimeOrder)
	flag("mergeable", n.Mergeable)
	if n.Store != nil {
		value("store", n.Store.Name)
	}
	value("dead-letter", n.DeadLetter)
	value("ahead-letter", n.AheadDeadLetter)
	if n.Partitions > 0 {
		value("partitions", fmt.Sprint(n.Partitions))
	}
	return words
}

func (g *Graph) facts(n *Node) []string {
	var words []string
	if n.KeyChangedBy != None {
		words = append(words, "key-changed-by="+g.Nodes[n.KeyChangedBy].Name)
	}
	if n.Lags {
		words = append(words, "lags")
	}
	if n.Eager {
		words = append(words, "eager")
	}
	if n.Merged {
		words = append(words, fmt.Sprintf("merged-at-rank=%d", n.Rank))
	}
	if n.Timed && n.Role == prop.Repartition {
		words = append(words, "watermarks")
	}
	if n.Combined {
		words = append(words, "combined")
	}
	if n.Chain != None {
		words = append(words, "chain="+g.Nodes[n.Chain].Name)
	}
	if n.SubTopology != None {
		words = append(words, fmt.Sprintf("sub-topology=%d", n.SubTopology))
	}
	return words
}

func (g *Graph) names(ids []int) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = g.Nodes[id].Name
	}
	return "[" + strings.Join(names, " ") + "]"
}
