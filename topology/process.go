package topology

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/engine/prop"
	"github.com/leatlog/leat/stream/report"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/operator/processor"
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
	// Outputs are the streams to which they forward records. [Processed.Output] returns a stream.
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

// Processed is a [Processor] in a topology. [Processed.Output] returns its streams.
type Processed struct {
	// out has the node of the processor and the serdes of its input.
	out     flow
	outputs []ProcessorOutput
	nodes   []int
}

// Process runs a processor for each record of a stream. A processor with stores or timers works by key, like an aggregation: all
// records of a key reach the same task. If an operator before it can change the keys, Build asks for a [Stream.Repartition].
func (s *Stream[K, V]) Process[_ onUse](p Processor[K, V], opts ...Option) *Processed {
	return process(s.out, nil, pureStep("process", prop.SameKeys, prop.Records), p, opts, oneInput)
}

// ProcessValues runs a processor that keeps the keys, so no repartition is needed behind it.
func (s *Stream[K, V]) ProcessValues[V2 any](p ValuesProcessor[K, V, V2], opts ...Option) *Stream[K, V2] {
	values := NewOutput[K, V2]("values", nil, nil)
	full := Processor[K, V]{Stores: p.Stores, Outputs: []ProcessorOutput{values}, Punctuations: p.Punctuations}
	if p.Process != nil {
		full.Process = func(c *ProcessorContext, r *Record[K, V]) error {
			return p.Process(c, r, func(value V2) error {
				return processor.Send(&c.run, values, values.name, run.WithValue(innerRecord(r), value))
			})
		}
	}
	return process(s.out, nil, pureStep("process-values", prop.SameKeys, prop.Records), full, opts, oneInput).Output(values)
}

func oneInput[K, V any](spec processor.Processor[ProcessorContext, K, V]) run.Compile {
	return spec.Compile
}

// process adds a processor that reads s, and second unless that is nil. n has its kind, and the properties that it has without
// stores and punctuations.
//
//go:noinline
func process[K, V any](s flow, second *flow, n graph.Node, p Processor[K, V], opts []Option, compile func(processor.Processor[ProcessorContext, K, V]) run.Compile) *Processed {
	op, parts := s.processor(second, n, p.Process != nil, p.Stores, p.Punctuations, opts)
	encodable[K, V](s)
	out := &Processed{outputs: p.Outputs}
	for _, output := range p.Outputs {
		parts.Outputs = append(parts.Outputs, output)
		parts.KeepsKeys = parts.KeepsKeys || (output != nil && output.keepsKeys())
	}
	parts.OutputNodes = &out.nodes
	out.out = s.at(op.add(compile(processor.Processor[ProcessorContext, K, V]{Input: inputOf[K, V](s, op.policy), F: innerProcess(p.Process), Parts: parts})))
	s.t.checkProcessor(op.node.Name, p.Stores, p.Outputs, p.Punctuations)
	out.addOutputs(n.Kind == "process-values")
	return out
}

// processor returns the operator of a processor, and what it needs to run besides its function and its outputs.
func (s flow) processor(second *flow, n graph.Node, given bool, stores []ProcessorStore, punctuations []Punctuation, opts []Option) (*operator, processor.Parts[ProcessorContext]) {
	parts := processor.Parts[ProcessorContext]{NewContext: func() (*ProcessorContext, *processor.Context) {
		c := &ProcessorContext{}
		return c, &c.run
	}}
	for _, store := range stores {
		if store != nil {
			parts.Stores = append(parts.Stores, store.runtime())
			parts.StoreNodes = append(parts.StoreNodes, store.declare(s.t))
		}
	}
	for _, id := range parts.StoreNodes {
		n.State = prop.FromInputs
		n.Keys = prop.ByKey
		if store := s.t.graph.Nodes[id]; store.HasTimers() {
			addTimers(&n, store.Clock == prop.WallTimers)
		}
	}
	var timers []string
	for _, timer := range punctuations {
		parts.Punctuations = append(parts.Punctuations, timer.timer)
		timers = append(timers, timer.describe())
		addTimers(&n, timer.timer.Wall)
		n.Punctuates = n.Punctuates || !timer.timer.Wall
	}
	if n.State == prop.FromInputs || n.HasTimers() {
		n.Past = prop.AllPast
		n.Order = prop.TimeOrder
	}
	n.Detail = strings.Join(timers, ", ")
	n.Lookups = len(parts.StoreNodes)
	n.Optional = true // its function can have effects
	o := collect(opts)
	op := s.withoutStore(n, given, o)
	s.t.setOrder(&op.node, o)
	if second != nil {
		s.also(*second, &op.node)
	}
	op.node.Inputs = append(op.node.Inputs, parts.StoreNodes...)
	return op, parts
}

// addOutputs adds a node for each output. allKeepKeys is set for a processor that cannot choose keys.
func (p *Processed) addOutputs(allKeepKeys bool) {
	t := p.out.t
	for _, output := range p.outputs {
		if output == nil {
			continue
		}
		n := graph.Node{Kind: "output", Properties: prop.Pure(prop.SideOutput, prop.NewKeys, prop.Records)}
		if allKeepKeys || output.keepsKeys() {
			n.Keys = prop.SameKeys
		}
		p.nodes = append(p.nodes, t.forward(p.out.node, output.outputName(), n, output.forward()))
	}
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
type ProcessorContext struct{ run processor.Context }

// Task returns the id of the task.
func (c *ProcessorContext) Task() report.TaskID { return c.run.Task() }

// Tasks returns the number of tasks that run the processor, which is the number of partitions of its input.
func (c *ProcessorContext) Tasks() int32 { return c.run.Tasks() }

// Drop reports that the processor could not handle the current record and continues without it, whatever its [OnError] says.
// The error appears in the log and in the console, and the record is counted as dropped.
func (c *ProcessorContext) Drop(err error) { c.run.Drop(err) }

// Fail stops the task with an error, whatever the [OnError] of the processor says. Use it if the record is not at fault and must not be
// skipped. It returns the error for the processor to return, or nil for nil.
func (c *ProcessorContext) Fail(err error) error { return c.run.Fail(err) }

// StreamTime returns how far event time has got, in UTC: the time of the source partition when the current record was read, or the
// time of the current timer. Before the first record it is the zero time.
func (c *ProcessorContext) StreamTime() time.Time { return c.run.StreamTime() }

// WallTime returns the current time in UTC, in whole milliseconds. Results that depend on it can
// change when records are processed again after a failure.
func (c *ProcessorContext) WallTime() time.Time { return c.run.WallTime() }

// ProcessorOutput is an [Output] of any types.
type ProcessorOutput interface {
	outputName() string
	keepsKeys() bool
	forward() run.Compile
}

// Output is a stream to which a [Processor] forwards records. Any number of processors can declare
// the same output, and each of them has its own stream.
type Output[K, V any] struct {
	name     string
	key      Serde[K]
	value    Serde[V]
	sameKeys bool
}

// NewOutput returns an output. Internal topics and stores behind it use the serdes. A nil serde means the default one.
func NewOutput[K, V any](name string, key Serde[K], value Serde[V]) *Output[K, V] {
	return &Output[K, V]{name: name, key: key, value: value}
}

// SameKeys returns an output that only takes records with the key of the record or timer that the processor is handling.
// Its records are then in the right partitions, so a table, an aggregation or a join behind it needs no repartition topic:
//
//	alerts := topology.NewOutput("alerts", serde.String, serde.JSON[Alert]()).SameKeys()
//
// Forwarding another key is an error, and so is setting a timer for another key in a processor with such an output. A
// punctuation has no key, so it can do neither.
func (o *Output[K, V]) SameKeys() *Output[K, V] {
	same := *o
	same.sameKeys = true
	return &same
}

func (o *Output[K, V]) outputName() string { return o.name }

func (o *Output[K, V]) keepsKeys() bool { return o.sameKeys }

func (o *Output[K, V]) forward() run.Compile { return run.Forward[K, V]() }

// Output returns the stream of the records that the processor forwards to one of its outputs.
func (p *Processed) Output[K, V any](o *Output[K, V]) *Stream[K, V] {
	out := p.out
	if j := slices.Index(p.outputs, ProcessorOutput(o)); j >= 0 && j < len(p.nodes) {
		out.node = p.nodes[j]
	} else {
		out.t.mistake(out.name(), "it has no output %q: add it to the Outputs of the processor", o.name)
	}
	if o.key != nil && !o.sameKeys { // otherwise the serde of the input has chosen the partitions
		out.key = o.key
	}
	if o.value != nil {
		out.value = o.value
	}
	return &Stream[K, V]{results[K, V](out, out.node)}
}

// check returns an error if the output does not take a key.
func (o *Output[K, V]) check(c *ProcessorContext, key K) error {
	if o.sameKeys && !processor.IsCurrentKey(&c.run, key) {
		return fmt.Errorf("output %q has SameKeys, but gets the key %s, which is not that of the current record or timer: "+
			"forward that key, or remove SameKeys and repartition the output", o.name, run.KeyText(key))
	}
	return nil
}

// Forward emits a record with the time and headers of the current one. In a timer, the record has
// the time that the timer gets, and no headers.
func (o *Output[K, V]) Forward(c *ProcessorContext, key K, value V) error {
	if err := o.check(c, key); err != nil {
		return err
	}
	return processor.SendNow(&c.run, o, o.name, key, value)
}

// ForwardNull is [Output.Forward] with a null value, which removes the key from a table.
func (o *Output[K, V]) ForwardNull(c *ProcessorContext, key K) error {
	if err := o.check(c, key); err != nil {
		return err
	}
	return processor.SendNull[K, V](&c.run, o, o.name, key)
}

// ForwardRecord emits a record with its own time and headers.
func (o *Output[K, V]) ForwardRecord(c *ProcessorContext, r *Record[K, V]) error {
	if err := o.check(c, r.Key); err != nil {
		return err
	}
	return processor.SendRecord(&c.run, o, o.name, innerRecord(r))
}

// Punctuation is a timer of a [Processor]. [EveryStreamTime] and [EveryWallTime] return one.
type Punctuation struct {
	timer processor.Punctuation[ProcessorContext]
}

// EveryStreamTime runs f in each task behind the first record of the processor, and then behind the first one whose
// [ProcessorContext.StreamTime] has reached the next multiple of interval since 1970. f gets that time. If it passes several multiples
// at once, f runs once. A restart does not change the schedule. An error stops the task.
func EveryStreamTime(interval time.Duration, f func(*ProcessorContext, time.Time) error) Punctuation {
	return Punctuation{processor.Punctuation[ProcessorContext]{Interval: interval, F: f}}
}

// EveryWallTime runs f at each interval of the clock, for the first time one interval after the
// start of the task. f gets the current time. If several intervals have passed, f runs once. The
// task checks the clock at least once a second, so shorter intervals are not kept when there are no
// records. An error stops the task.
func EveryWallTime(interval time.Duration, f func(*ProcessorContext, time.Time) error) Punctuation {
	return Punctuation{processor.Punctuation[ProcessorContext]{Wall: true, Interval: interval, F: f}}
}

// describe returns a description such as "stream time every 1s".
func (p Punctuation) describe() string {
	if p.timer.Wall {
		return fmt.Sprintf("wall time every %v", p.timer.Interval)
	}
	return fmt.Sprintf("stream time every %v", p.timer.Interval)
}
