package eventsource

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/walk"
)

// upgrade is a conversion registered with [Entity.Upgrade].
type upgrade struct {
	// convert upgrades an event. The newer field describes the result's type, or its element type if toSlice is set.
	convert func(old Event) any
	newer   dataType
	toSlice bool
}

// Upgrade registers an event type that is no longer recorded. Whenever such an event is read, f converts it, so event
// handlers, histories, reactions and topologies only see the new type. The stored event doesn't change. Old can be a
// [Recorded], and upgrades can be chained.
//
// To split an event, add several upgrades for the same Old, or let f return a slice such as []ItemAdded. Readers
// receive the parts in that order, all with the stored event's version, time and metadata. Each stored event must
// produce at least one part.
func (e *Entity[S]) Upgrade[Old, New any](f func(Old) New) *Entity[S] {
	old, argument := eventParameter(reflect.TypeFor[Old]())
	e.def.addUpgrade(old, reflect.TypeFor[New](), f != nil, func(event Event) any { return f(argument(event).(Old)) })
	return e
}

func (d *definition) addUpgrade(old, result reflect.Type, given bool, convert func(Event) any) {
	u := upgrade{convert: convert, toSlice: result.Kind() == reflect.Slice && result.Name() == ""}
	if u.toSlice {
		result = result.Elem()
	}
	if result.Kind() == reflect.Interface {
		d.mistake("the upgrade of %s returns an interface: to split the event, add one Upgrade for each new type", storedName(old))
		return
	}
	u.newer = d.typeOf(result)
	t := d.event(old)
	if t == nil || t.evolve != nil {
		t = d.addEvent(old, true)
	}
	isRepeated := slices.ContainsFunc(t.upgrades, func(other upgrade) bool { return other.newer.goType == result })
	if isRepeated {
		d.mistake("it has two upgrades from %s to %s: use one that returns a slice", t.name, u.newer.name)
	}
	d.checkNew(t.dataType, given, false)
	t.upgrades = append(t.upgrades, u)
	d.upgradedFrom[u.newer.name] = append(d.upgradedFrom[u.newer.name], t.name)
}

// checkUpgrades returns a mistake for each upgrade that leads to an unknown type or back to its own type.
func (d *definition) checkUpgrades() (mistakes []string) {
	for _, t := range d.events {
		for _, u := range t.upgrades {
			if d.event(u.newer.goType) == nil || slices.Contains(d.predecessorsOf(t.name), u.newer.name) {
				mistakes = append(mistakes, fmt.Sprintf("the upgrade of %s does not lead to an event that changes the state: add %s with Event",
					t.name, u.newer.name))
			}
		}
	}
	slices.Sort(mistakes)
	return mistakes
}

// predecessorsOf returns the event types that are upgraded to the named type, directly or indirectly.
func (d *definition) predecessorsOf(name string) []string {
	return walk.From(d.upgradedFrom[name], func(older string) []string { return d.upgradedFrom[older] })
}

// splitTypes returns the sorted names of the types whose events can have several parts.
func (d *definition) splitTypes() (names []string) {
	for name, t := range d.events {
		if len(t.upgrades) > 1 || slices.ContainsFunc(t.upgrades, func(u upgrade) bool { return u.toSlice }) {
			names = append(append(names, name), d.predecessorsOf(name)...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// describeUpgrades returns the result types of the upgrades, such as "Ordered,[]ItemAdded".
func (t *eventType) describeUpgrades() string {
	results := make([]string, len(t.upgrades))
	for i, u := range t.upgrades {
		results[i] = u.newer.name
		if u.toSlice {
			results[i] = "[]" + u.newer.name
		}
	}
	return strings.Join(results, ",")
}

// upgrade applies all upgrades to e. It returns a single event unless an upgrade splits e.
func (d *definition) upgrade(e Event) (_ []Event, err error) {
	defer plan.Catch(&err)
	parts := d.appendUpgraded(nil, e)
	switch {
	case len(parts) == 0: // dropping the event would leave a gap in the key's versions
		return nil, unclear("the upgrades of %s return no event: add an Upgrade to an event that leaves the state as it is", e.Type)
	case len(parts) > 1 && e.Parts > 0:
		return nil, unclear("it is a copy of one part of an event, and can't be split again: read topic %s instead", entityinfo.Events.Of(d.name))
	case len(parts) > 1:
		for i := range parts {
			parts[i].Part = i + 1
			parts[i].Parts = len(parts)
		}
	}
	return parts, nil
}

func (d *definition) appendUpgraded(parts []Event, e Event) []Event {
	t := d.events[e.Type]
	if len(t.upgrades) == 0 {
		return append(parts, e)
	}
	for _, u := range t.upgrades {
		part := e
		part.Type = u.newer.name
		part.Replaces = d.predecessorsOf(part.Type)
		part.Data = u.convert(e)
		if !u.toSlice {
			parts = d.appendUpgraded(parts, part)
			continue
		}
		for _, element := range reflect.ValueOf(part.Data).Seq2() {
			part.Data = element.Interface()
			parts = d.appendUpgraded(parts, part)
		}
	}
	return parts
}
