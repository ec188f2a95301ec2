package run

import (
	"github.com/leatlog/leat/internal/engine/plan"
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
	// Copy is the code of a copy of a table in a later stage, which gets its updates. It is nil if a copy runs Compile.
	Copy Compile
	// Topic reads and writes the topic of the node. For other nodes it is the repartition topic
	// that the compiler may insert behind them.
	Topic *Topic
	// Rows is the format of its store, or nil if it has none or keeps more than values in it.
	Rows *plan.RowFormat
	// Combine is the result of [aggregate.Combine] for an aggregation that is graph.Node.Mergeable.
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

// Timed is a [Stateful] operator that follows the watermark, or holds it back.
type Timed interface {
	// Follow gets the watermark of the input, before Punctuate and Flush.
	Follow(watermark int64)
	// Hold returns the watermark of the output for that of the input, after Punctuate and Flush. It must be early enough
	// for the turns of all results that the operator can still emit. plan.NoTime leaves the output where it was. An operator that
	// holds results sets Due to its own.
	Hold(input plan.Watermark) plan.Watermark
}

// Closing is a [Stateful] operator whose results can wait for their windows to close.
type Closing interface {
	// HasOpen reports whether any do.
	HasOpen() bool
	// EmitOpen emits them. The operator is not used afterwards.
	EmitOpen() error
}

// Holder is a [Stateful] operator that keeps records or timers in a store until their turn comes.
type Holder interface {
	// Holding returns the name of the store, and reports whether something waits in it.
	Holding() (store string, waits bool, err error)
}

// NoRecords is the code of a node that gets no records.
func NoRecords(*Instance, *graph.Node) any { return nil }

// InOrder runs steps until one fails.
func InOrder(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}
