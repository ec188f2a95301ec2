package deploy

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/prop"
)

// Structure returns a hash that two programs must share in order to run side by side. If the hashes differ, the new
// program takes over all tasks in one handover. Otherwise an output that only one program has would receive records
// from only some tasks, and a program that lacks a stored field would erase it.
func (d *Description) Structure() uint64 {
	lines := slices.Concat(d.wiring(), d.storedTypes(), d.eventTypes(), d.rowFormats())
	for place, rebuild := range d.Collected {
		lines = append(lines, place+" collected in "+rebuild)
	}
	lines = append(lines, d.functionsInFlight()...)
	slices.Sort(lines)
	h := fnv.New64a()
	fmt.Fprint(h, lines)
	return h.Sum64()
}

// wiring describes d's inputs, stores and outputs and their connections, as lines of text to hash. For
// each [Place], it also describes where the waiting records come from and go to.
func (d *Description) wiring() (lines []string) {
	for i := range d.Stores {
		s := &d.Stores[i]
		windows, _ := json.Marshal(s.Windows) // can't fail for plain data
		lines = append(lines, fmt.Sprint("store ", s.Name, s.Layout, s.Fold, s.Kind, string(windows), d.feedsOf(s), s.Versions, s.Rebuild))
	}
	for _, t := range d.Repartitions {
		lines = append(lines, fmt.Sprint("topic ", t.Topic, t.Partials, t.Combined))
	}
	for _, p := range d.Places() {
		// Skip permanent stores. An entity's store becomes a Place when the entity gains timeouts or calls, and that change
		// must not prevent a rolling deploy.
		if p.isPermanent() || d.passageOf(p).operators == nil {
			continue
		}
		passage := d.passageOf(p)
		lines = append(lines, fmt.Sprint(p, " from ", passage.inputs()))
		for _, o := range passage.operators {
			for _, later := range d.placesBehind(o.Name) {
				lines = append(lines, fmt.Sprint(p, " before ", later))
			}
			for _, table := range d.lookedUpBy(d.behind(o.Name)...) { // an added lookup would give waiting records rows from their future
				lines = append(lines, fmt.Sprint(p, " looks up ", table))
			}
		}
	}
	for _, o := range d.Operators {
		if o.Role == prop.Source || o.Role == prop.Sink {
			lines = append(lines, fmt.Sprint(o.Role, " ", o.Topic, d.tablesIn(d.place(&o)), d.outputVersions(d.place(&o))))
		}
	}
	for _, e := range d.Entities {
		for _, t := range e.Types {
			if t.Kind == entityinfo.ReactionKind { // the process that records an event passes it on, so a reaction is like an output
				lines = append(lines, fmt.Sprint("entity ", e.Name, " ", t))
			}
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

// storedTypes describes the types that the program writes to its stores and internal topics.
func (d *Description) storedTypes() (lines []string) {
	describe := func(place string, types []plan.StoredType) {
		for _, t := range types {
			shape, _ := json.Marshal(t.Current().Shape) // can't fail for plain data
			lines = append(lines, fmt.Sprint(place, t.Role, t.Current().Number, encoding(t.Current().Serde), string(shape)))
		}
	}
	for _, s := range d.Stores {
		describe(s.Name, s.Types)
	}
	for _, t := range d.Repartitions {
		describe(t.Topic, t.Types)
	}
	return lines
}

// eventTypes describes the events that the program's entities can record. If a new process recorded a new type or field
// while old processes were still serving, they could neither take over that key nor answer reads of it.
func (d *Description) eventTypes() (lines []string) {
	for _, e := range d.Entities {
		for _, t := range e.Types {
			if t.Kind == entityinfo.EventKind {
				shape, _ := json.Marshal(t.Shape) // can't fail for plain data
				lines = append(lines, fmt.Sprint("entity ", e.Name, " ", t, string(shape)))
			}
		}
	}
	return lines
}

// RepartitionPlaces returns the repartition topics, without the topics of sinks.
func (m *Manifest) RepartitionPlaces() []Place {
	return slices.DeleteFunc(m.Places(), func(p Place) bool { return p.Store != nil || slices.Contains(m.SinkTopics(), p.Topic) })
}

// inFlight returns the repartition topics and queues of calls that a drain empties.
func (d *Description) inFlight() []Place {
	return slices.DeleteFunc(d.DrainablePlaces(), func(p Place) bool { return p.isPermanent() || d.passageOf(p).operators == nil })
}

// functionsInFlight describes the stateless operators that records in flight have yet to pass.
func (d *Description) functionsInFlight() (lines []string) {
	after := map[*ManifestOperator]string{}
	for _, p := range d.inFlight() {
		for _, first := range d.passageOf(p).operators {
			for _, o := range d.behind(first.Name) {
				after[o] += p.String()
			}
		}
	}
	for o, places := range after {
		if o.isFunction() {
			lines = append(lines, fmt.Sprintf("{%s %s %s}", o.KindLabel, o.chosenName(), places))
		}
	}
	return lines
}

// chosenName identifies an operator across programs. It is "" for a default name, which changes with the operator's position.
func (o *ManifestOperator) chosenName() string {
	if strings.Contains(o.Name, ".") {
		return ""
	}
	return cmp.Or(o.Formerly, o.Name)
}

// isFunction reports whether an operator changes records without a store.
func (o *ManifestOperator) isFunction() bool {
	return (o.Role == prop.Step || o.Role == prop.Grouping) && o.Store == "" && o.Calls != prop.ForEffects
}
