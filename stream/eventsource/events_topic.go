package eventsource

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Events returns the topic that contains all of the entity's events. You can read it like any other topic, from any
// app, but only the entity may write to it.
//
// If a task reads an event with a type or field that this program doesn't know, the task stops at that event until a
// newer version takes over, regardless of the error policy. The process keeps running, and reports a failing task.
// Readers outside a topology receive [ErrNotUnderstood].
func (e *Entity[S]) Events() topology.Topic[string, Event] { return e.def.eventsTopic(e.def.reader()) }

// EventsOf returns the events topic, filtered to the given types. Pass a value of each type:
//
//	t.From(accounts.EventsOf(Deposited{}, Withdrawn{}))
//
// The reader skips all other types, including types added in the future, with one exception. Suppose that a later
// version upgrades Deposited to a new type and records that type instead. Skipping the new events would lose
// deposits. These events list Deposited in [Event.Replaces], so the reader stops and waits for a newer version. It
// also waits if a selected type has an unknown field.
func (e *Entity[S]) EventsOf(event any, more ...any) topology.Topic[string, Event] {
	r := e.def.reader()
	r.selected = map[string]bool{}
	for _, value := range append([]any{event}, more...) {
		t := e.def.event(reflect.TypeOf(value))
		if t == nil || t.evolve == nil {
			r.mistakes = append(r.mistakes, fmt.Sprintf("EventsOf selects %T, which %s does not record: select a type that was added with Event",
				value, e.def.name))
			continue
		}
		for _, name := range append(e.def.predecessorsOf(t.name), t.name) {
			r.selected[name] = true
		}
	}
	return e.def.eventsTopic(r)
}

func (d *definition) eventsTopic(r *eventReader) topology.Topic[string, Event] {
	return topology.NewTopic[string, Event](entityinfo.Events.Of(d.name), serde.String, r, topology.Partitions(d.partitions), topology.Retention(topology.Unlimited))
}

// eventReader is the serde for the events topic.
type eventReader struct {
	def *definition
	// selected contains the types passed to EventsOf, and the older types that are upgraded to them. nil selects all
	// types.
	selected map[string]bool
	// mistakes lists the definition errors that make decoding impossible.
	mistakes []string
}

var _ plan.Unpacker[Event] = (*eventReader)(nil)

func (d *definition) reader() *eventReader {
	return &eventReader{def: d, mistakes: d.checkUpgrades()}
}

func (*eventReader) Name() string { return entityinfo.EventFormat }

func (*eventReader) Append(dst []byte, e Event) ([]byte, error) { return appendJSON(dst, &e) }

func (r *eventReader) Check() error {
	mistakes := slices.Concat(r.def.mistakes, r.mistakes)
	if len(mistakes) == 0 {
		return nil
	}
	return errors.New(strings.Join(mistakes, "; "))
}

// Unpacked returns the serde for decoded events in stores and internal topics. A row there holds exactly one event,
// so it becomes unreadable if a new upgrade splits its type. The serde's name therefore lists the split types. When
// the name changes, a deploy drains the internal topics and rebuilds the stores.
func (r *eventReader) Unpacked() serde.Serde[Event] {
	name := entityinfo.EventFormat
	if split := r.def.splitTypes(); len(split) > 0 {
		name = "events with split " + strings.Join(split, ", ")
	}
	return serde.WithName[Event](name, r.def.reader())
}

func (r *eventReader) Decode(src []byte) (Event, error) {
	parts, err := r.Unpack(src)
	if err != nil {
		return Event{}, err
	}
	if len(parts) != 1 {
		return Event{}, fmt.Errorf("the record stands for %d events, because of an Upgrade or EventsOf: "+
			"read it with Topology.From, stream.Read or Topic.DecodeAll", len(parts))
	}
	return parts[0], nil
}

func (r *eventReader) Unpack(src []byte) ([]Event, error) {
	if len(r.mistakes) > 0 {
		return nil, r.Check()
	}
	if _, isEvent := statekey.EventVersion(src); !isEvent {
		return nil, fmt.Errorf("%w: it is not an event with a version: check that only the app writes to the topic", plan.ErrStray)
	}
	parts, err := r.selectedParts(src)
	// If the JSON is valid, a newer version may understand it, so make the task wait for a deploy. Invalid JSON will
	// never be readable, so leave it to the error policy.
	if err != nil && json.Valid(src) {
		return nil, fmt.Errorf("%w: %w", plan.ErrOutdated, err)
	}
	return parts, err
}

func (r *eventReader) selectedParts(src []byte) ([]Event, error) {
	if r.selected == nil {
		return r.def.decodeEvent(src)
	}
	e, data, err := decodeEnvelope(src)
	if err != nil {
		return nil, err
	}
	if err := r.checkReplaced(e); err != nil {
		return nil, e.explain(err)
	}
	if !r.selected[e.Type] {
		return nil, nil
	}
	parts, err := r.def.decodeData(e, data)
	return slices.DeleteFunc(parts, func(part Event) bool { return !r.selected[part.Type] }), err
}

// checkReplaced returns an error if the reader would silently miss events. That happens if e's type replaces an older
// type, only one of the two types is selected, and this program lacks the upgrade that links them.
func (r *eventReader) checkReplaced(e Event) error {
	for _, old := range e.Replaces {
		treatsBothAlike := r.selected[old] == r.selected[e.Type]
		hasUpgrade := slices.Contains(r.def.predecessorsOf(e.Type), old)
		if treatsBothAlike || hasUpgrade {
			continue
		}
		if r.selected[old] {
			return unclear("its type %.100q replaces the selected type %q: add that Upgrade, or select both types", e.Type, old)
		}
		return unclear("its type %q replaces %.100q, whose events this reader has passed over: add that Upgrade or select both types, "+
			"and raise the source's Version to recompute its results", e.Type, old)
	}
	return nil
}
