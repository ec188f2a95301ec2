package topology

import (
	"fmt"

	"github.com/leatlog/leat/internal/app/plan"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology/internal/graph"
	"github.com/leatlog/leat/topology/internal/run"
)

// Decider defines an event-sourced entity: its state is the result of its events. The functions must be pure,
// without clocks, randomness or I/O.
type Decider[S, C, E any] struct {
	// Initial returns the state before the first event. If it is nil, that is the zero value.
	Initial func() S
	// Decide returns the events that a command causes. It returns none if there is nothing to do.
	// To reject the command, it returns the error of [Reject]. Any other error is handled by
	// [OnError].
	Decide func(S, C) ([]E, error)
	// Evolve returns the state after an event. It cannot fail, because the event has already happened.
	Evolve func(S, E) S
	// Expects returns the version of the state for which a command is meant, or false for any
	// version. A command for another version is rejected with [ReasonVersion]. Expects may be nil.
	Expects func(C) (version int64, ok bool)
}

// Versioned is a state and the number of its events.
type Versioned[S any] struct {
	State   S
	Version int64
}

// Rejection is a rejected command.
type Rejection[C any] struct {
	Command C
	Reason  string
	// Version is the version of the state that rejected it.
	Version int64
}

// ReasonVersion is the reason for rejecting a command that expects another version of the state.
const ReasonVersion = "the state has another version than the command expects"

// Reject returns an error with which Decider.Decide rejects a command. The text becomes the reason of the
// [Rejection].
func Reject(format string, arguments ...any) error {
	return &run.Rejected{Reason: fmt.Sprintf(format, arguments...)}
}

// Decisions has the results of [Stream.Decide].
type Decisions[K, S, C, E any] struct{ events, rejections, state flow }

// Events returns the events of all commands, in order. Write them to a topic to keep the history.
func (d *Decisions[K, S, C, E]) Events() *Stream[K, E] { return &Stream[K, E]{d.events} }

// Rejections returns the rejected commands. The compiler infers R.
func (d *Decisions[K, S, C, E]) Rejections[R Rejection[C]]() *Stream[K, R] {
	return &Stream[K, R]{d.rejections}
}

// State returns the current state of each key.
func (d *Decisions[K, S, C, E]) State() *Table[K, Versioned[S]] {
	return &Table[K, Versioned[S]]{table{out: d.state, hasStore: true}}
}

// Decide processes commands with a decider, the commands of each key one after the other. name is
// the name of the store for the states, whose changelog is <app>-<name>-changelog. With
// exactly-once, a command, its events and the new state take effect together or not at all.
// Commands without a key or value are dropped and counted.
//
//	accounts := commands.Decide("accounts", topology.Decider[Account, Command, Event]{Decide: decide, Evolve: evolve})
//	accounts.Events().To(eventTopic)
//
// [ValueSerde] sets the serde of the states.
func (s *Stream[K, V]) Decide[S, E any](name string, d Decider[S, V, E], opts ...StoreOption) *Decisions[K, S, V, E] {
	o := collect(opts)
	if d.Decide == nil || d.Evolve == nil {
		s.out.t.mistake(name, "the decider needs Decide and Evolve")
	}
	rows := results[K, S](s.out, s.out.node).stored(name, o)
	states := Serde[Versioned[S]](run.VersionedSerde[S, Versioned[S]]{State: rows.value.(Serde[S])})
	op := s.out.stateful(name, graph.Decide, o, state.Spec{KeyFormat: rows.key.Name(), ValueFormat: states.Name()})
	spec := &run.Decider[K, S, V, E, Versioned[S], Rejection[V]]{
		Input: inputOf[K, V](s.out, op.policy), States: states,
		Initial: d.Initial, Decide: d.Decide, Evolve: d.Evolve, Expects: d.Expects, OtherVersion: ReasonVersion,
	}
	rows.node, rows.value = op.addCode(run.Code{Compile: spec.Compile, Rows: plan.NewRowFormat(spec.Key, states)}), states
	out := &Decisions[K, S, V, E]{sideOutput[K, E](s.out, rows.node, "events"), sideOutput[K, Rejection[V]](s.out, rows.node, "rejections"), rows}
	spec.Events, spec.Rejections = out.events.node, out.rejections.node
	return out
}
