package console

import (
	"cmp"
	"maps"
	"slices"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/prop"
	"github.com/leatlog/leat/internal/plan/walk"
	"github.com/leatlog/leat/stream/internal/health/status"
)

// An entity compiles to many operators: a source, a processor, four stores, and an output and sink for each
// destination. The diagram shows them as a single box, with arrows for the topics that connect the entity to streams
// and other entities.

// entityParts maps the name of each operator that belongs to an entity to the entity's name.
func (d topologyData) entityParts(byName map[string]operatorRow) map[string]string {
	parts := map[string]string{}
	for _, name := range d.EntityNames {
		if _, ok := byName[name]; ok {
			parts[name] = name
		}
	}
	for _, e := range d.Edges {
		if parts[e.To] == e.To {
			parts[e.From] = cmp.Or(parts[e.From], e.To)
		} else if parts[e.From] == e.From {
			parts[e.To] = e.From
		}
	}
	for _, e := range d.Edges {
		if entity := parts[e.From]; entity != "" && byName[e.From].Role == prop.SideOutput && byName[e.To].Role == prop.Sink {
			parts[e.To] = entity
		}
	}
	return parts
}

// joinEntities replaces each entity's operators with a single operator.
func (d topologyData) joinEntities(byName map[string]operatorRow, arrows []arrow) (operators []operatorRow, _ []arrow) {
	parts := d.entityParts(byName)
	if len(parts) == 0 {
		return d.Operators, arrows
	}
	entityWith := func(topic string, part entityinfo.Part) string {
		if name, ok := part.Entity(topic); ok && parts[name] == name {
			return name
		}
		return ""
	}
	dropped := map[string]*status.Operator{}
	rates := map[[2]string]float64{}
	for _, o := range d.Operators {
		entity := parts[o.Name]
		if to := entityWith(o.Topic, entityinfo.Commands); to != "" && o.Role == prop.Sink && to != entity {
			rates[[2]string{cmp.Or(entity, o.Name), to}] += o.OutRate
		} else if from := entityWith(o.Topic, entityinfo.Events); from != "" && o.Role == prop.Source && entity == "" {
			rates[[2]string{from, o.Name}] += o.OutRate
		}
		if entity == "" {
			operators = append(operators, o)
			continue
		}
		dropped[entity] = cmp.Or(dropped[entity], &status.Operator{})
		dropped[entity].Add(status.Operator{Dropped: o.Dropped})
	}
	for _, e := range d.Entities {
		if o, ok := byName[e.Entity]; ok {
			o.KindLabel = "entity"
			o.Detail = ""
			o.Link = e.Link
			o.Dropped = orZero(dropped[e.Entity]).Dropped
			operators = append(operators, o)
		}
	}
	var kept []arrow
	for _, a := range arrows {
		a.From = cmp.Or(parts[a.From], a.From)
		a.To = cmp.Or(parts[a.To], a.To)
		if a.From != a.To {
			kept = append(kept, a)
		}
	}
	return operators, d.connect(kept, rates, parts)
}

// connect adds an arrow for each pair of operators in rates. Commands and their outcomes flow in opposite directions,
// so two entities share one two-headed arrow. The layout requires an acyclic graph, so an arrow that would form a
// cycle is reversed and drawn pointing up.
func (d topologyData) connect(arrows []arrow, rates map[[2]string]float64, parts map[string]string) []arrow {
	below := map[string][]string{}
	peers := map[string]int{}
	for _, a := range arrows {
		below[a.From] = append(below[a.From], a.To)
	}
	for ends := range rates {
		if parts[ends[1]] != "" {
			peers[ends[0]]++
		}
	}
	pairs := slices.SortedFunc(maps.Keys(rates), func(a, b [2]string) int { // puts a saga above the entities it coordinates
		return cmp.Or(peers[b[0]]-peers[a[0]], slices.Compare(a[:], b[:]))
	})
	for _, ends := range pairs[:min(len(pairs), 5*maxEntities)] {
		perSecond, open := rates[ends]
		if !open {
			continue
		}
		from, to := ends[0], ends[1]
		back, both := rates[[2]string{to, from}]
		delete(rates, [2]string{to, from})
		a := arrow{Rate: shortRate(perSecond + back), Up: both, Topic: true, Link: link("apps", d.App, "entities", cmp.Or(parts[to], from))}
		a.From = from
		a.To = to
		if slices.Contains(walk.From([]string{to}, func(name string) []string { return below[name] }), from) {
			a.From = to
			a.To = from
			a.Up = true
			a.OnlyUp = !both
		}
		arrows = append(arrows, a)
		below[a.From] = append(below[a.From], a.To)
	}
	return arrows
}
