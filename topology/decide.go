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

// Decisions has the results of [Decide].
type Decisions[K, S, C, E any] struct {
	// Events has the events of all commands, in order. Write them to a topic to keep the history.
	Events *Stream[K, E]
	// Rejections has the rejected commands.
	Rejections *Stream[K, Rejection[C]]
	// State has the current state of each key.
	State *Table[K, Versioned[S]]
}

// Decide processes commands with a decider, the commands of each key one after the other. name is
// the name of the store for the states, whose changelog is <app>-<name>-changelog. With
// exactly-once, a command, its events and the new state take effect together or not at all.
// Commands without a key or value are dropped and counted.
//
//	accounts := topology.Decide("accounts", commands, serde.JSON[Account](), topology.Decider[Account, Command, Event]{
//		Decide: decide, Evolve: evolve,
//	})
//	topology.To(accounts.Events, eventTopic)
func Decide[K, S, C, E any](name string, commands *Stream[K, C], of Serde[S], d Decider[S, C, E], opts ...TableOption) *Decisions[K, S, C, E] {
	t, o := commands.t, collect(opts)
	switch {
	case d.Decide == nil || d.Evolve == nil:
		t.mistake(name, "the decider needs Decide and Evolve")
	case of == nil:
		t.mistake(name, "the serde of the states is nil")
	case commands.key == nil:
		t.mistake(name, "there is no serde for the keys of the commands: call WithKeySerde on the stream first")
	}
	t.complain(name, lossy(commands.key, of))
	policy := t.policyOf(name, o)
	var states Serde[Versioned[S]]
	if of != nil {
		states = run.VersionedSerde[S, Versioned[S]]{State: of}
	}
	spec := &run.Decider[K, S, C, E, Versioned[S], Rejection[C]]{
		Input: inputOf(commands, policy), States: states,
		Initial: d.Initial, Decide: d.Decide, Evolve: d.Evolve, Expects: d.Expects, OtherVersion: ReasonVersion,
	}
	n := t.storeNode(name, graph.Decide, policy, o, state.Spec{KeyFormat: run.NameOf(commands.key), ValueFormat: run.NameOf(states)}, commands.node)
	id := t.add(n, run.Code{Compile: spec.Compile, Rows: plan.NewRowFormat(commands.key, states)})
	out := &Decisions[K, S, C, E]{
		Events:     sideOutput[K, E](t, id, "events", commands.key, nil),
		Rejections: sideOutput[K, Rejection[C]](t, id, "rejections", commands.key, nil),
		State:      &Table[K, Versioned[S]]{t: t, node: id, key: commands.key, value: states, stored: states},
	}
	spec.Events, spec.Rejections = out.Events.node, out.Rejections.node
	return out
}
