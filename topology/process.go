package topology

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// Processor is an operator of your own: a function that gets each record, and the stores, outputs
// and timers that it declares. It cannot use others, so the topology is complete without running
// the function. One Processor runs in many tasks at the same time, so keep its state in its stores.
type Processor[K, V any] struct {
	// Process gets each record, also those with a null key or value: see HasKey and HasValue of
	// [Record]. [OnError] handles its errors. What it has put into stores and forwarded before an
	// error remains.
	Process func(*ProcessorContext, *Record[K, V]) error
	// Stores are the stores and [Timers] that the processor uses.
	Stores []ProcessorStore
	// Outputs are the streams to which they forward records. [Output.Of] returns a stream.
	Outputs []ProcessorOutput
	// Punctuations are functions that run at regular intervals.
	Punctuations []Punctuation
}

// ValuesProcessor is a [Processor] that keeps the keys of the records.
type ValuesProcessor[K, V, V2 any] struct {
	// Process gets each record. forward emits a value with the key, time and headers of the record.
	// Process can call it any number of times, but only until it returns.
	Process func(c *ProcessorContext, r *Record[K, V], forward func(V2) error) error
	// Stores and Punctuations are those of Processor. Timers cannot forward records, because they have no key.
	Stores       []ProcessorStore
	Punctuations []Punctuation
}

// Processed is a [Processor] in a topology. [Output.Of] returns its streams.
type Processed struct {
	t       *Topology
	name    string
	outputs []ProcessorOutput
	nodes   []int
}

// Process runs a processor for each record of a stream. Records stay in their partitions. If an
// operator before it changed the keys and the stores are by key, use [Stream.Repartition] first.
func Process[K, V any](s *Stream[K, V], p Processor[K, V], opts ...StreamOption) *Processed {
	return process(s, graph.Node{Kind: "process"}, p, opts, oneInput)
}

// ProcessValues runs a processor that keeps the keys, so no repartition is needed behind it.
func ProcessValues[K, V, V2 any](s *Stream[K, V], p ValuesProcessor[K, V, V2], opts ...StreamOption) *Stream[K, V2] {
	values := NewOutput[K, V2]("values", s.key, nil)
	full := Processor[K, V]{Stores: p.Stores, Outputs: []ProcessorOutput{values}, Punctuations: p.Punctuations}
	if p.Process != nil {
		full.Process = func(c *ProcessorContext, r *Record[K, V]) error {
			return p.Process(c, r, func(value V2) error { return run.Send(&c.run, values, values.name, run.WithValue(r, value)) })
		}
	}
	return values.Of(process(s, graph.Node{Kind: "process-values"}, full, opts, oneInput))
}

func oneInput[K, V any](spec run.Processor[ProcessorContext, K, V]) run.Compile { return spec.Compile }

// process adds a processor. n has its kind, and its inputs other than s.
func process[K, V any](s *Stream[K, V], n graph.Node, p Processor[K, V], opts []StreamOption, compile func(run.Processor[ProcessorContext, K, V]) run.Compile) *Processed {
	t := s.t
	out := &Processed{t: t, outputs: p.Outputs}
	spec := run.Processor[ProcessorContext, K, V]{F: p.Process, OutputNodes: &out.nodes, NewContext: func() (*ProcessorContext, *run.Context) {
		c := &ProcessorContext{}
		return c, &c.run
	}}
	for _, store := range p.Stores {
		if store != nil {
			spec.Stores, spec.StoreNodes = append(spec.Stores, store.runtime()), append(spec.StoreNodes, store.declare(t))
			// Whether a record cancels a timer in time depends on the order of the records.
			if timers, ok := store.(interface{ inEventTime() bool }); ok && timers.inEventTime() {
				n.Fires = true
			}
		}
	}
	for _, output := range p.Outputs {
		spec.Outputs = append(spec.Outputs, output)
	}
	var timers []string
	for _, timer := range p.Punctuations {
		spec.Timers, timers = append(spec.Timers, timer.timer), append(timers, timer.String())
		n.Fires = n.Fires || !timer.timer.Wall
	}
	n.Ordered = n.Ordered || n.Fires
	n.Detail, n.Inputs, n.Lookups = strings.Join(timers, ", "), append(n.Inputs, spec.StoreNodes...), len(spec.StoreNodes)
	op := flowOf(s).stateless(n, p.Process != nil, opts)
	spec.Input = inputOf(s, op.policy)
	id := op.add(compile(spec))
	out.name = t.graph.Nodes[id].Name
	t.checkProcessor(out.name, p.Stores, p.Outputs, p.Punctuations)
	for _, output := range p.Outputs {
		if output != nil {
			out.nodes = append(out.nodes, t.add(graph.Node{
				Name: t.defaultName(out.name + "." + output.outputName()), Kind: "output", Inputs: []int{id}, ChangesKey: n.Kind != "process-values",
			}, run.Code{Compile: output.forward()}))
		}
	}
	return out
}

// checkProcessor reports the mistakes of a declaration.
func (t *Topology) checkProcessor(operator string, stores []ProcessorStore, outputs []ProcessorOutput, punctuations []Punctuation) {
	for j, store := range stores {
		if store == nil || slices.Index(stores, store) < j {
			t.mistake(operator, "its store %d is nil or declared twice: declare each store that it uses once", j)
		}
	}
	names := map[string]bool{}
	for j, output := range outputs {
		switch {
		case output == nil || slices.Index(outputs, output) < j:
			t.mistake(operator, "its output %d is nil or declared twice: declare each output that it uses once", j)
		case output.outputName() == "" || names[output.outputName()]:
			t.mistake(operator, "two of its outputs are called %q, or it has no name: give each its own", output.outputName())
		default:
			names[output.outputName()] = true
		}
	}
	for _, p := range punctuations {
		if d := p.timer.Interval; d < time.Millisecond || d%time.Millisecond != 0 || p.timer.F == nil {
			t.mistake(operator, "a punctuation runs every %v: it needs whole milliseconds, at least one, and a function that is not nil", d)
		}
	}
}

// ProcessorContext gives a [Processor] access to its task. It is valid during the call only, and
// not safe for concurrent use.
type ProcessorContext struct{ run run.Context }

// TaskID identifies a task: one partition of one sub-topology.
type TaskID = plan.TaskID

// Task returns the id of the task.
func (c *ProcessorContext) Task() TaskID { return c.run.Task() }

// StreamTime returns the event time of the task in UTC, which is the greatest one so far. Before
// the first record it is the zero time.
func (c *ProcessorContext) StreamTime() time.Time { return c.run.StreamTime() }

// WallTime returns the current time in UTC, in whole milliseconds. Results that depend on it can
// change when records are processed again after a failure.
func (c *ProcessorContext) WallTime() time.Time { return c.run.WallTime() }

// ProcessorOutput is an [Output] of any types.
type ProcessorOutput interface {
	outputName() string
	forward() run.Compile
}

// Output is a stream to which a [Processor] forwards records. Any number of processors can declare
// the same output, and each of them has its own stream.
type Output[K, V any] struct {
	name  string
	key   Serde[K]
	value Serde[V]
}

// NewOutput returns an output. Its stream needs the serdes to pass an internal topic or a store.
// Otherwise they can be nil.
func NewOutput[K, V any](name string, key Serde[K], value Serde[V]) *Output[K, V] {
	return &Output[K, V]{name, key, value}
}

func (o *Output[K, V]) outputName() string { return o.name }

func (o *Output[K, V]) forward() run.Compile { return run.Forward[K, V]() }

// Of returns the stream of the records that a processor forwards to the output.
func (o *Output[K, V]) Of(p *Processed) *Stream[K, V] {
	j := slices.Index(p.outputs, ProcessorOutput(o))
	if j < 0 || j >= len(p.nodes) {
		p.t.mistake(p.name, "it has no output %q: add it to the Outputs of the processor", o.name)
		return &Stream[K, V]{p.t, p.t.add(graph.Node{Name: p.t.defaultName(p.name + "." + o.name), Kind: "output"}, run.Code{Compile: o.forward()}), o.key, o.value}
	}
	return &Stream[K, V]{p.t, p.nodes[j], o.key, o.value}
}

// Forward emits a record with the time and headers of the current one. In a timer, the record has
// the time that the timer gets, and no headers.
func (o *Output[K, V]) Forward(c *ProcessorContext, key K, value V) error {
	return run.SendNow(&c.run, o, o.name, key, value)
}

// ForwardNull is [Output.Forward] with a null value, which removes the key from a table.
func (o *Output[K, V]) ForwardNull(c *ProcessorContext, key K) error {
	return run.SendNull[K, V](&c.run, o, o.name, key)
}

// ForwardRecord emits a record with its own time and headers.
func (o *Output[K, V]) ForwardRecord(c *ProcessorContext, r *Record[K, V]) error {
	return run.SendRecord(&c.run, o, o.name, r)
}

// Punctuation is a timer of a [Processor]. [EveryStreamTime] and [EveryWallTime] return one.
type Punctuation struct{ timer run.Timer[ProcessorContext] }

// EveryStreamTime runs f when event time reaches the next multiple of interval since 1970, and with
// the first record. f gets the event time of the task. If that passes several multiples at once, f
// runs once. A restart does not change the schedule. An error stops the task.
func EveryStreamTime(interval time.Duration, f func(*ProcessorContext, time.Time) error) Punctuation {
	return Punctuation{run.Timer[ProcessorContext]{Interval: interval, F: f}}
}

// EveryWallTime runs f at each interval of the clock, for the first time one interval after the
// start of the task. f gets the current time. If several intervals have passed, f runs once. The
// task checks the clock at least once a second, so shorter intervals are not kept when there are no
// records. An error stops the task.
func EveryWallTime(interval time.Duration, f func(*ProcessorContext, time.Time) error) Punctuation {
	return Punctuation{run.Timer[ProcessorContext]{Wall: true, Interval: interval, F: f}}
}

// String returns a description such as "stream time every 1s".
func (p Punctuation) String() string {
	if p.timer.Wall {
		return fmt.Sprintf("wall time every %v", p.timer.Interval)
	}
	return fmt.Sprintf("stream time every %v", p.timer.Interval)
}
