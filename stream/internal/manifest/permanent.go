package manifest

import (
	"slices"

	"github.com/leatlog/leat/internal/plan/prop"
)

// Continues reports whether a topic feeds a permanent store, directly or through repartitions, or shares a task with
// one. A reset leaves the offsets of such an input as they are.
func (d *Description) Continues(topic string) bool {
	sharesTask := func(s Store) bool { return s.Permanent && slices.Contains(s.Sources, topic) }
	return slices.ContainsFunc(d.Stores, sharesTask) || slices.Contains(SourceTopics(d.beforePermanent()), topic)
}

// StoresOfKeptInput returns the stores whose state comes from a topic, if a reset keeps that topic's offsets. Such state
// can't be recomputed. The stores of entities are left out, because an entity recognizes repeated commands and
// recomputes its states from its events.
func (d *Description) StoresOfKeptInput(topic string) (stores []Store) {
	if !d.Continues(topic) {
		return nil
	}
	inputs := func(o *Operator) []string { return o.Inputs }
	for _, s := range d.Stores {
		owner := d.Operator(s.Operator)
		writers := d.Where(func(o *Operator) bool {
			return owner != nil && d.Owns(o, owner) && o.Role != prop.Store && o.State == prop.FromInputs && !d.IsEntity(o)
		})
		if slices.Contains(SourceTopics(d.Walk(NamesOf(writers), inputs)), topic) {
			stores = append(stores, s)
		}
	}
	return stores
}

// beforePermanent returns the operators that are upstream of a permanent store.
func (d *Description) beforePermanent() (operators []*Operator) {
	for _, s := range d.Stores {
		if o := d.Operator(s.Operator); s.Permanent && o != nil {
			operators = append(operators, d.Reaching(o)...)
		}
	}
	return operators
}

// PlacesBeforePermanent returns the internal topics and stores in which records can wait on their way to a permanent
// store. A reset deletes these places without rereading their input, so it would lose the waiting records.
func (d *Description) PlacesBeforePermanent() []WaitingPlace {
	upstream := d.beforePermanent()
	return slices.DeleteFunc(d.WaitingPlaces(), func(p WaitingPlace) bool {
		survives := p.Store != nil && p.Store.Permanent
		return survives || !slices.Contains(upstream, d.Operator(p.Operator))
	})
}

// StateByInput maps each input topic to the operators whose state is computed from it. A queue or an internal topic
// counts as state only if it is listed in waiting.
func (d *Description) StateByInput(waiting []WaitingPlace) map[string][]string {
	state := map[string][]string{}
	for _, o := range d.Operators {
		computed := o.State == prop.FromInputs && (o.Store == "" || d.Store(o.Store) != nil) // Forget may have removed the store
		if !computed && !slices.ContainsFunc(waiting, func(p WaitingPlace) bool { return p.Operator == o.Name }) {
			continue
		}
		for _, topic := range d.inputsReadAgain(o.Name) {
			state[topic] = append(state[topic], o.Name)
		}
	}
	return state
}

// inputsReadAgain returns the input topics upstream of an operator, except those whose offsets a reset preserves.
func (d *Description) inputsReadAgain(operator string) []string {
	upstream := d.Walk([]string{operator}, func(o *Operator) []string { return o.Inputs })
	return slices.DeleteFunc(SourceTopics(upstream), d.Continues)
}

// Outputs lists the outputs that the app will write again after a reset, such as "topic totals" and "sink orders".
func (d *Description) Outputs() (outputs []string) {
	for _, t := range d.Topics {
		writesAgain := func(o Operator) bool { // a topic can have more writers than t.Operator
			return (o.Name == t.Operator || (o.Role == prop.Sink && o.Topic == t.Topic)) && len(d.inputsReadAgain(o.Name)) > 0
		}
		if t.Role == Sink && slices.ContainsFunc(d.Operators, writesAgain) {
			outputs = append(outputs, "topic "+t.Topic)
		}
	}
	for _, t := range d.Repartitions {
		if t.Role == Sink {
			outputs = append(outputs, "sink "+t.Operator)
		}
	}
	return outputs
}
