package deploy

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
)

// This file walks a program's graph of operators. The package comment defines senders, dependencies and feeders.

// senders returns the inputs whose records the operator receives, as opposed to the tables that it only looks up.
func (o *ManifestOperator) senders() []string {
	if o.Lookups <= 0 || o.Lookups >= len(o.Inputs) { // a side output gets its records in another way
		return o.Inputs
	}
	return o.Inputs[:len(o.Inputs)-o.Lookups]
}

// where returns the operators that match.
func (d *Description) where(matches func(*ManifestOperator) bool) (operators []*ManifestOperator) {
	for i := range d.Operators {
		if o := &d.Operators[i]; matches(o) {
			operators = append(operators, o)
		}
	}
	return operators
}

// sourcesOf returns the operators that read an input topic.
func (d *Description) sourcesOf(topic string) []*ManifestOperator {
	return d.where(func(o *ManifestOperator) bool { return o.Role == prop.Source && o.Topic == topic })
}

// receivers returns the operators that receive the named one's records.
func (d *Description) receivers(name string) []*ManifestOperator {
	return d.where(func(o *ManifestOperator) bool { return slices.Contains(o.senders(), name) })
}

// users returns the named operator's receivers, and the operators that look it up or use it as their store.
func (d *Description) users(name string) []*ManifestOperator {
	return d.where(func(o *ManifestOperator) bool { return slices.Contains(o.Inputs, name) })
}

// walk returns the operators reachable from first, including those in first, in breadth-first order. next returns an
// operator's neighbors.
func (d *Description) walk(first []string, next func(*ManifestOperator) []string) (reached []*ManifestOperator) {
	for names := slices.Clone(first); len(names) > 0; names = names[1:] {
		if o := find(d.Operators, names[0]); o != nil && !slices.Contains(reached, o) {
			reached, names = append(reached, o), append(names, next(o)...)
		}
	}
	return reached
}

// walkUntil is like walk, but doesn't continue past an operator for which isLast is true.
func (d *Description) walkUntil(first []string, next func(*ManifestOperator) []string, isLast func(*ManifestOperator) bool) []*ManifestOperator {
	return d.walk(first, func(o *ManifestOperator) []string {
		if isLast(o) {
			return nil
		}
		return next(o)
	})
}

// upstream returns o and all operators that must run for it to give results.
func (d *Description) upstream(o *ManifestOperator) []*ManifestOperator {
	return d.walk([]string{o.Name}, d.dependencies)
}

// sendersUntil returns the named operators and those whose records reach them, but doesn't continue past an operator for
// which isFirst is true.
func (d *Description) sendersUntil(names []string, isFirst func(*ManifestOperator) bool) []*ManifestOperator {
	return d.walkUntil(names, (*ManifestOperator).senders, isFirst)
}

// reaching returns the operators whose records reach some stores or outputs, given the operators that own them.
func (d *Description) reaching(owners ...*ManifestOperator) []*ManifestOperator {
	var writers []string
	for _, o := range owners {
		writers = append(writers, slices.Concat(d.writersOf(o)...)...)
	}
	return d.walk(writers, (*ManifestOperator).senders)
}

// depth counts the operators that o depends on, so it grows on the way downstream.
func (d *Description) depth(o *ManifestOperator) int {
	return len(d.upstream(o))
}

// behind returns the named operator and everything downstream of it.
func (d *Description) behind(name string) []*ManifestOperator {
	return d.reached(name, func(*ManifestOperator) bool { return false })
}

// reached returns the named operator and those downstream of it, but doesn't continue past an operator for which
// isLast is true.
func (d *Description) reached(name string, isLast func(*ManifestOperator) bool) []*ManifestOperator {
	return d.walkUntil([]string{name}, func(o *ManifestOperator) []string { return namesOf(d.receivers(o.Name)) }, isLast)
}

// dependencies returns the operators that must run for an operator to give its results. A processor's store depends on
// all processors that use it.
func (d *Description) dependencies(o *ManifestOperator) []string {
	if o.Role != prop.Store {
		return o.Inputs
	}
	return namesOf(d.users(o.Name))
}

// feeders returns the dependencies whose changes make an operator outdated. Lookup tables are excluded: rebuilding
// the customers doesn't recompute the orders that were joined with them. A Permanent store has no feeders, because it
// is never recomputed.
func (d *Description) feeders(o *ManifestOperator) []string {
	if s := find(d.Stores, o.Store); s != nil && s.Permanent {
		return nil
	}
	lookups := o.Inputs[len(o.senders()):]
	return slices.DeleteFunc(slices.Clone(d.dependencies(o)), func(name string) bool {
		input := find(d.Operators, name)
		return slices.Contains(lookups, name) && input != nil && input.Role != prop.Store
	})
}

// named returns the operators with some names.
func (d *Description) named(names []string) (operators []*ManifestOperator) {
	for _, name := range names {
		operators = append(operators, find(d.Operators, name))
	}
	return operators
}

// namesOf returns the names of some operators.
func namesOf(operators []*ManifestOperator) (names []string) {
	for _, o := range operators {
		names = append(names, o.Name)
	}
	return names
}

// sourceTopics returns the topics of the sources among some operators.
func sourceTopics(operators []*ManifestOperator) (topics []string) {
	for _, from := range operators {
		if from.Role == prop.Source {
			topics = append(topics, from.Topic)
		}
	}
	return topics
}

// inputsOf returns the topics that an operator depends on, including those of the tables that it looks up.
func (d *Description) inputsOf(o *ManifestOperator) []string {
	return sourceTopics(d.upstream(o))
}

// inputsFeeding returns the input topics whose records change an operator's store.
func (d *Description) inputsFeeding(o *ManifestOperator) []string {
	return d.feedOf(slices.Concat(d.writersOf(o)...)...).topics
}
