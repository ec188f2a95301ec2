package manifest

import (
	"cmp"
	"slices"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
)

// This file walks a program's graph of operators. The package comment defines senders, dependencies and feeders.

// Where returns the operators that match.
func (d *Description) Where(matches func(*Operator) bool) (operators []*Operator) {
	for i := range d.Operators {
		if o := &d.Operators[i]; matches(o) {
			operators = append(operators, o)
		}
	}
	return operators
}

// Named returns the operators with some names.
func (d *Description) Named(names []string) (operators []*Operator) {
	for _, name := range names {
		operators = append(operators, d.Operator(name))
	}
	return operators
}

// NamesOf returns the names of some operators.
func NamesOf(operators []*Operator) (names []string) {
	for _, o := range operators {
		names = append(names, o.Name)
	}
	return names
}

// SourceTopics returns the topics of the sources among some operators.
func SourceTopics(operators []*Operator) (topics []string) {
	for _, from := range operators {
		if from.Role == prop.Source {
			topics = append(topics, from.Topic)
		}
	}
	return topics
}

// SourcesOf returns the operators that read an input topic.
func (d *Description) SourcesOf(topic string) []*Operator {
	return d.Where(func(o *Operator) bool { return o.Role == prop.Source && o.Topic == topic })
}

// Sinks returns the operators that write an output.
func (d *Description) Sinks() []*Operator {
	return d.Where(func(o *Operator) bool { return o.Role == prop.Sink })
}

// StoreOperators returns the operators that have a store. Indexes aren't listed separately, because they share their
// main store's fate.
func (d *Description) StoreOperators() (operators []*Operator) {
	for _, s := range d.Stores {
		if o := d.Operator(s.Operator); o != nil && o.Store == s.Name {
			operators = append(operators, o)
		}
	}
	return operators
}

// TopicOf returns the full name of the topic that an operator reads or writes, or "".
func (d *Description) TopicOf(o Operator) string {
	switch {
	case o.Role == prop.Repartition:
		return plan.RepartitionTopic(d.App, o.Topic)
	case o.Role == prop.Sink && o.Calls == prop.ForEffects:
		return plan.SinkTopic(d.App, o.Topic)
	case o.Role == prop.Sink, o.Role == prop.Source:
		return o.Topic
	}
	return ""
}

// Receivers returns the operators that receive the named one's records.
func (d *Description) Receivers(name string) []*Operator {
	return d.Where(func(o *Operator) bool { return slices.Contains(o.Senders(), name) })
}

// Users returns the named operator's receivers, and the operators that look it up or use it as their store.
func (d *Description) Users(name string) []*Operator {
	return d.Where(func(o *Operator) bool { return slices.Contains(o.Inputs, name) })
}

// AllUsers returns the names of each operator's [Description.Users]. Use it for a walk downstream, which would otherwise scan all
// operators at each step.
func (d *Description) AllUsers() map[string][]string {
	return d.readersBy(func(o *Operator) []string { return o.Inputs })
}

// readersBy returns, for each name, the operators that have it among their inputs.
func (d *Description) readersBy(inputs func(*Operator) []string) map[string][]string {
	readers := map[string][]string{}
	for i := range d.Operators {
		for _, input := range inputs(&d.Operators[i]) {
			readers[input] = append(readers[input], d.Operators[i].Name)
		}
	}
	return readers
}

// Dependencies returns the operators that must run for an operator to give its results. A processor's store depends on
// all processors that use it.
func (d *Description) Dependencies(o *Operator) []string {
	if o.Role != prop.Store {
		return o.Inputs
	}
	return NamesOf(d.Users(o.Name))
}

// Feeders returns the dependencies whose changes make an operator outdated. Lookup tables are excluded: rebuilding
// the customers doesn't recompute the orders that were joined with them. A Permanent store has no feeders, because it
// is never recomputed.
func (d *Description) Feeders(o *Operator) []string {
	if o.Store != "" && cmp.Or(d.Store(o.Store), &Store{}).Permanent {
		return nil
	}
	lookups := o.Inputs[len(o.Senders()):]
	return slices.DeleteFunc(slices.Clone(d.Dependencies(o)), func(name string) bool {
		if !slices.Contains(lookups, name) {
			return false
		}
		input := d.Operator(name)
		return input != nil && input.Role != prop.Store
	})
}

// WritersOf returns the operators whose records change o's store, grouped by input. For a store that processors
// share, the result is a single group.
func (d *Description) WritersOf(o *Operator) (parts [][]string) {
	if o.Role != prop.Store {
		for _, sender := range o.Senders() {
			parts = append(parts, []string{sender})
		}
		return parts
	}
	var all []string
	for _, user := range d.Users(o.Name) {
		all = append(all, user.Senders()...)
	}
	return [][]string{all}
}

// WithStores adds the stores of the processors in a list of operators.
func (d *Description) WithStores(operators []*Operator) []*Operator {
	all := slices.Clone(operators)
	for _, o := range operators {
		for _, name := range o.Inputs {
			if input := d.Operator(name); input != nil && input.Role == prop.Store {
				all = append(all, input)
			}
		}
	}
	return all
}

// Owns reports whether an operator's options apply to a store: the store is its own, or one that it uses as a processor.
func (d *Description) Owns(o, store *Operator) bool {
	return o == store || (store.Role == prop.Store && slices.Contains(o.Inputs, store.Name))
}

// Walk returns the operators reachable from first, including those in first, in breadth-first order. next returns an
// operator's neighbors.
func (d *Description) Walk(first []string, next func(*Operator) []string) (reached []*Operator) {
	walk.From(first, func(name string) []string {
		o := d.Operator(name)
		if o == nil {
			return nil
		}
		reached = append(reached, o)
		return next(o)
	})
	return reached
}

// WalkUntil is like [Description.Walk], but doesn't continue past an operator for which isLast is true.
func (d *Description) WalkUntil(first []string, next func(*Operator) []string, isLast func(*Operator) bool) []*Operator {
	return d.Walk(first, func(o *Operator) []string {
		if isLast(o) {
			return nil
		}
		return next(o)
	})
}

// Upstream returns o and all operators that must run for it to give results.
func (d *Description) Upstream(o *Operator) []*Operator {
	return d.Walk([]string{o.Name}, d.Dependencies)
}

// SendersUntil returns the named operators and those whose records reach them, but doesn't continue past an operator for
// which isFirst is true.
func (d *Description) SendersUntil(names []string, isFirst func(*Operator) bool) []*Operator {
	return d.WalkUntil(names, (*Operator).Senders, isFirst)
}

// Reaching returns the operators whose records reach some stores or outputs, given the operators that own them.
func (d *Description) Reaching(owners ...*Operator) []*Operator {
	var writers []string
	for _, o := range owners {
		writers = append(writers, slices.Concat(d.WritersOf(o)...)...)
	}
	return d.Walk(writers, (*Operator).Senders)
}

// Behind returns the named operator and everything downstream of it.
func (d *Description) Behind(name string) []*Operator {
	return d.Reached(name, func(*Operator) bool { return false })
}

// Reached returns the named operator and those downstream of it, but doesn't continue past an operator for which
// isLast is true.
func (d *Description) Reached(name string, isLast func(*Operator) bool) []*Operator {
	receivers := d.readersBy((*Operator).Senders)
	return d.WalkUntil([]string{name}, func(o *Operator) []string { return receivers[o.Name] }, isLast)
}

// InputsOf returns the topics that an operator depends on, including those of the tables that it looks up.
func (d *Description) InputsOf(o *Operator) []string {
	return SourceTopics(d.Upstream(o))
}

// InputsFeeding returns the input topics whose records change an operator's store, in sorted order.
func (d *Description) InputsFeeding(o *Operator) []string {
	topics := SourceTopics(d.Reaching(o))
	slices.Sort(topics)
	return topics
}

// TopicsBefore returns the inputs and the repartition topics whose records reach an operator.
func (d *Description) TopicsBefore(o *Operator) (topics []string) {
	for _, from := range d.Reaching(o) {
		if topic := d.TopicOf(*from); topic != "" {
			topics = append(topics, topic)
		}
	}
	slices.Sort(topics)
	return topics
}

// GetsRecordsOf reports whether the records of one of the topics reach an operator. Looking up a table doesn't count.
func (d *Description) GetsRecordsOf(operator string, topics []string) bool {
	o := d.Operator(operator)
	return o != nil && slices.ContainsFunc(d.TopicsBefore(o), func(topic string) bool { return slices.Contains(topics, topic) })
}

// TopicsAndStoresBefore returns the topics whose records reach an operator, and the other stores that they pass on the way.
func (d *Description) TopicsAndStoresBefore(operator string) (topics, stores []string) {
	o := d.Operator(operator)
	for _, from := range d.Reaching(o) {
		if from.Store != "" && from != o {
			stores = append(stores, from.Store)
		}
	}
	return d.TopicsBefore(o), stores
}

// Callers names the operators that call other systems for the records of some inputs. Sinks don't count. m may be nil.
func (m *Manifest) Callers(inputs []string) (names []string) {
	for _, o := range cmp.Or(m, &Manifest{}).Operators {
		makesCalls := o.Calls == prop.ForEffects || o.Calls == prop.ForAnswers
		if makesCalls && o.Role != prop.Sink && m.GetsRecordsOf(o.Name, inputs) {
			names = append(names, o.Name)
		}
	}
	return names
}
