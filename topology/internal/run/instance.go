// Package run runs the operators of a topology. Package topology declares operators and gets a
// [Compile] function for each from this package. [New] composes the operators of one sub-topology
// into a processor for one task.
//
// This package has what all operators share: records, error policies, the caches in front of stores, and the simple
// operators. Packages window and join build on it, and most exported names exist for them.
//
// The operators call each other's typed functions, so a record passes from one to the next without
// a channel, an allocation or a conversion to an interface.
//
// The compiler compiles generic code again for each combination of types in a user's program. So generic code must stay
// small: see docs/contributing/style.md.
package run

import (
	"slices"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/serde"
)

type (
	// Serde is [serde.Serde].
	Serde[T any] = serde.Serde[T]
	// Window is [serde.Window].
	Window = serde.Window
)

// Sink processes one record. It must not keep the record.
type Sink[K, V any] func(*Record[K, V]) error

// Ports are the sinks of an operator whose inputs have different types.
type Ports []any

// Compile creates an operator in a task. It returns a Sink[K, V], or ports.
//
// Functions that return one are marked go:noinline. The compiler copies the closures of a function that it inlines, and inlines
// nothing in the copies. That would cost a call of [Outlet.Send] for each record.
type Compile func(*Instance, *graph.Node) any

// Code runs a node of the graph.
type Code struct {
	// Compile is nil for sources, sinks and repartitions.
	Compile Compile
	// Topic reads and writes the topic of the node. For a grouping it is the repartition topic
	// that the compiler may insert behind it.
	Topic *Topic
	// Rows is the format of its store, or nil if it has none or keeps more than values in it.
	Rows *plan.RowFormat
	// Combine is the result of [Combine] for an aggregation that is graph.Node.Mergeable.
	Combine func(i *Instance, repartition *graph.Node, write any) any
}

// Stateful is an operator with a store or timers.
type Stateful interface {
	// Open reads the store, once, before the first record.
	Open() error
	// Punctuate emits the results that are due.
	Punctuate() error
	// Flush writes the changed entries to the store and emits them.
	Flush() error
}

// Instance is a sub-topology in one task. It implements plan.Processor.
type Instance struct {
	Ctx   plan.Context
	Graph *graph.Graph
	// Registry is the Schema Registry of the app, or nil.
	Registry *serde.Registry
	part     *graph.SubTopology
	code     []Code
	// inputs has the Sink[K, V] or the ports of each node.
	inputs map[int]any
	// Tables has the Lookup[K, V] of each node that other operators look up.
	Tables map[int]any
	// sinks and deadLetters are indexes into plan.SubTopology.Sinks, by node and by topic.
	sinks       map[int]int
	deadLetters map[string]int
	sources     []func([]plan.Record) (int, error)
	// eventTimes has the function for EventTime of each source.
	eventTimes []func(*plan.Record) int64
	Stateful   []Stateful
	// operators has the elements of Stateful by node.
	operators map[int][]Stateful
	// ports has the inlets of each node. entries has them by name, together with those of timers: "join", "join/1", "expire/due".
	ports   map[int][]anyInlet
	entries map[string]entry
	// standIns encode the records that cannot be stored in a dead letter, by their *Record[K, V]. See [Into].
	standIns map[any]func() encodedInput
	// combiners are in front of repartitions, and partial is the record of one that is being merged. See combine.go.
	combiners []*combiner
	partial   partial
	// Unflushed is the number of entries that changed since the last flush.
	Unflushed int
	// streaks has the consecutive failures of the operators, by node.
	streaks map[int]*streak
	// readBack is set by ReadBack.
	readBack bool
	// source and record are the source and the record that is being processed. record is nil
	// during a flush or punctuation.
	source int
	record *plan.Record
	// again is set while a dead letter is processed again.
	again *again
	// elements has, for each node that makes several records of one, the index of the current one.
	elements map[int]*int
	observer
	timing
	alarms
}

// New compiles the operators of a sub-topology, from the last to the first, because an operator
// needs the sinks of its readers.
func New(ctx plan.Context, g *graph.Graph, part *graph.SubTopology, code []Code, sinks map[int]int, deadLetters map[string]int,
	registry *serde.Registry) (*Instance, error) {
	i := &Instance{
		Ctx: ctx, Graph: g, Registry: registry, part: part, code: code, sinks: sinks, deadLetters: deadLetters, observer: newObserver(g, part),
		inputs: map[int]any{}, Tables: map[int]any{}, elements: map[int]*int{}, streaks: map[int]*streak{},
		ports: map[int][]anyInlet{}, entries: map[string]entry{}, standIns: map[any]func() encodedInput{},
		operators: map[int][]Stateful{}, timing: newTiming(ctx), alarms: alarms{alarm: never, rung: plan.NoTime},
	}
	for _, id := range slices.Backward(part.Nodes) {
		n := g.Nodes[id]
		switch n.Kind {
		case graph.Source:
		case graph.Sink, graph.Repartition:
			i.inputs[id] = code[n.Origin].Topic.write(i, n)
			if _, provisional := ctx.(plan.ProvisionalContext); n.Combined && !ctx.Careful() && !provisional {
				i.inputs[id] = code[n.Aggregation].Combine(i, n, i.inputs[id])
			}
		default:
			before := len(i.Stateful)
			i.inputs[id] = code[id].Compile(i, n)
			i.operators[id] = slices.Clone(i.Stateful[before:])
			slices.Reverse(i.operators[id])
		}
	}
	slices.Reverse(i.Stateful)
	i.connectStages()
	for _, s := range i.Stateful {
		if err := s.Open(); err != nil {
			return nil, err
		}
	}
	for index, id := range part.Sources {
		n := g.Nodes[id]
		topic := code[n.Origin].Topic
		s := newSource(i, n, topic, index)
		process, eventTime := topic.read(s, n)
		i.sources, i.eventTimes = append(i.sources, process), append(i.eventTimes, eventTime)
	}
	return i, nil
}

// Process implements plan.Processor.
func (i *Instance) Process(source int, records []plan.Record) (n int, err error) {
	p := i.probes[i.part.Sources[source%len(i.sources)]]
	switch {
	case source >= len(i.sources):
		n, err = i.redrive(source-len(i.sources), records)
	case p.left > 0:
		n, err = i.examineSource(p, source, records)
	default:
		n, err = i.sources[source](records)
	}
	if p.node.Kind == graph.Source {
		p.In += uint64(n)
	}
	return n, err
}

// EventTime implements plan.Processor.
func (i *Instance) EventTime(source int, r *plan.Record) int64 { return i.eventTimes[source](r) }

// Pending implements plan.Processor.
func (i *Instance) Pending() int { return i.Unflushed }

// Caches implements plan.Cached.
func (i *Instance) Caches(tell func(plan.CacheFigures)) {
	for _, s := range i.Stateful {
		if c, ok := s.(interface{ Figures() plan.CacheFigures }); ok {
			tell(c.Figures())
		}
	}
}

// ReadBack implements plan.Cached.
func (i *Instance) ReadBack() { i.readBack = true }

// InOrder runs steps until one fails.
func InOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// CacheShare returns how many bytes one store or combiner may cache.
func (i *Instance) CacheShare() int {
	caches := len(i.part.Stores)
	for _, id := range i.part.Sinks {
		if i.Graph.Nodes[id].Combined {
			caches++
		}
	}
	return i.Ctx.CacheBytes() / caches
}

// NoRecords is the code of a node that gets no records.
func NoRecords(*Instance, *graph.Node) any { return nil }
