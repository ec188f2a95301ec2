package eventsource

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/leatlog/leat/topology"
)

// Expect declares how the entity's commands, calls or timeouts of type M end in a healthy app. The app alerts while an
// expectation isn't met:
//
//	orders.Expect[Pay](topology.PassedAtLeast(0.8))
//
// A command passes if it is accepted, a call if it succeeds, and a timeout if it is cancelled before it fires. Retries of a
// command don't count. [topology.PassedAtLeast] limits the share that passes. [topology.RecordsEvery] limits the time
// without any message of the type, whether it passes or not.
//
// Call Expect before [Add]. Build returns an error for other expectations, and if the entity has no function for M.
func (e *Entity[S]) Expect[M any](expectations ...topology.Expectation) *Entity[S] {
	if e.def.expected == nil {
		e.def.expected = map[string][]topology.Expectation{}
	}
	name := e.def.typeOf(reflect.TypeFor[M]()).name
	e.def.expected[name] = append(e.def.expected[name], expectations...)
	return e
}

// checkExpected returns a mistake for each call of [Entity.Expect] with a type that the entity never counts.
func (d *definition) checkExpected() (mistakes []string) {
	for name := range d.expected {
		isHandled := func(k kind) bool { return d.handlers[route{kind: k, name: name}] != nil }
		if !slices.ContainsFunc([]kind{kindCommand, kindResult, kindTimeout}, isHandled) {
			mistakes = append(mistakes, fmt.Sprintf("Expect has the type %s: name one of the entity's commands, calls or timeouts instead", name))
		}
	}
	return mistakes
}
