package eventsource

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/leatlog/leat/topology"
)

// Expect declares what is normal for the entity's commands, calls or timeouts of type M. The app raises an alert
// while an expectation isn't met:
//
//	orders.Expect[Pay](topology.PassedAtLeast(0.8))
//
// [topology.PassedAtLeast] sets the minimum fraction that must pass. A command passes if it is accepted, a call if it
// succeeds, and a timeout if it is cancelled before it fires. Command retries don't count. [topology.RecordsEvery]
// sets the longest acceptable gap between messages of the type, whether or not they pass.
//
// Call Expect before [Add]. Build fails if you pass any other expectation, or if the entity has no handler for M.
func (e *Entity[S]) Expect[M any](expectations ...topology.Expectation) *Entity[S] {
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
