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
	"github.com/leatlog/leat/stream/internal/manifest"
)

// Structure returns a hash that two programs must share in order to run side by side. If the hashes differ, the new
// program takes over all tasks in one handover. Otherwise an output that only one program has would receive records
// from only some tasks, and a program that lacks a stored field would erase it.
func Structure(m *manifest.Manifest) uint64 {
	lines := slices.Concat(wiring(m), storedTypes(m), eventTypes(m), rowFormats(m))
	for place, rebuild := range m.Collected {
		lines = append(lines, string(place)+" collected in "+rebuild)
	}
	lines = append(lines, functionsInFlight(m)...)
	slices.Sort(lines)
	h := fnv.New64a()
	fmt.Fprint(h, lines)
	return h.Sum64()
}

// wiring describes m's inputs, stores and outputs and their connections, as lines of text to hash. For
// each [manifest.WaitingPlace], it also describes where the waiting records come from and go to.
func wiring(m *manifest.Manifest) (lines []string) {
	for i := range m.Stores {
		s := &m.Stores[i]
		windows, _ := json.Marshal(s.Windows) // can't fail for plain data
		lines = append(lines, fmt.Sprint("store ", s.Name, s.Layout, s.Fold, s.Kind, string(windows), feedsOf(m, s), s.Versions, s.Rebuild))
	}
	for _, t := range m.Repartitions {
		lines = append(lines, fmt.Sprint("topic ", t.Topic, t.Partials, t.Combined))
	}
	for _, p := range m.WaitingPlaces() {
		// Skip permanent stores. An entity's store becomes a Place when the entity gains timeouts or calls, and that change
		// must not prevent a rolling deploy.
		if p.IsPermanent() || passageOf(m, p).operators == nil {
			continue
		}
		passage := passageOf(m, p)
		lines = append(lines, fmt.Sprint(p, " from ", passage.inputs()))
		for _, o := range passage.operators {
			for _, later := range placesBehind(m, o.Name) {
				lines = append(lines, fmt.Sprint(p, " before ", later))
			}
			for _, table := range lookedUpBy(m, m.Behind(o.Name)...) { // an added lookup would give waiting records rows from their future
				lines = append(lines, fmt.Sprint(p, " looks up ", table))
			}
		}
	}
	for _, o := range m.Operators {
		if o.Role == prop.Source || o.Role == prop.Sink {
			lines = append(lines, fmt.Sprint(o.Role, " ", o.Topic, tablesIn(m, m.PlaceOf(&o)), outputVersions(m, m.PlaceOf(&o))))
		}
	}
	for _, e := range m.Entities {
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
func storedTypes(m *manifest.Manifest) (lines []string) {
	describe := func(place string, types []plan.StoredType) {
		for _, t := range types {
			shape, _ := json.Marshal(t.Current().Shape) // can't fail for plain data
			lines = append(lines, fmt.Sprint(place, t.Role, t.Current().Number, manifest.Encoding(t.Current().Serde), string(shape)))
		}
	}
	for _, s := range m.Stores {
		describe(s.Name, s.Types)
	}
	for _, t := range m.Repartitions {
		describe(t.Topic, t.Types)
	}
	return lines
}

// eventTypes describes the events that the program's entities can record. If a new process recorded a new type or field
// while old processes were still serving, they could neither take over that key nor answer reads of it.
func eventTypes(m *manifest.Manifest) (lines []string) {
	for _, e := range m.Entities {
		for _, t := range e.Types {
			if t.Kind == entityinfo.EventKind {
				shape, _ := json.Marshal(t.Shape) // can't fail for plain data
				lines = append(lines, fmt.Sprint("entity ", e.Name, " ", t, string(shape)))
			}
		}
	}
	return lines
}

// placesInFlight returns the repartition topics and queues of calls that a drain empties.
func placesInFlight(m *manifest.Manifest) []manifest.WaitingPlace {
	return slices.DeleteFunc(m.DrainablePlaces(), func(p manifest.WaitingPlace) bool { return p.IsPermanent() || passageOf(m, p).operators == nil })
}

// functionsInFlight describes the stateless operators that records in flight have yet to pass.
func functionsInFlight(m *manifest.Manifest) (lines []string) {
	after := map[*manifest.Operator]string{}
	for _, p := range placesInFlight(m) {
		for _, first := range passageOf(m, p).operators {
			for _, o := range m.Behind(first.Name) {
				after[o] += p.String()
			}
		}
	}
	for o, places := range after {
		if o.IsFunction() {
			lines = append(lines, fmt.Sprintf("{%s %s %s}", o.KindLabel, chosenName(o), places))
		}
	}
	return lines
}

// chosenName identifies an operator across programs. It is "" for a default name, which changes with the operator's position.
func chosenName(o *manifest.Operator) string {
	if strings.Contains(o.Name, ".") {
		return ""
	}
	return cmp.Or(o.Formerly, o.Name)
}
