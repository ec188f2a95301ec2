package eventsource

import (
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"time"

	"github.com/leatlog/leat/internal/engine/entityinfo"
	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// Event is something that has happened to one key of an entity. In the topic of the events, the key of the record is that key, and the
// value is the JSON of this struct:
//
//	{"version":3,"key":"ann","type":"Deposited","time":"2026-05-04T09:30:00.25Z","command":"5f0c…","data":{"Amount":10}}
type Event struct {
	// Version counts the events of the key, from 1 and without gaps.
	Version int64  `json:"version"`
	Key     string `json:"key"`
	// Type is the stored name of the type of Data.
	Type string `json:"type"`
	// Time is when the event was recorded, in whole milliseconds. It never goes back within a key.
	Time time.Time `json:"time"`
	// Command is the id of the command that has caused the event.
	Command string `json:"command"`
	// Cause is the [Cause] of that command. If a saga has sent it, this is the id of the command to which the saga has responded.
	Cause string `json:"cause,omitempty"`
	// Metadata is that of the command of a caller with which it all began. In an app with a tracer, its trace context
	// is that of the decision, see [Event.Trace].
	Metadata Metadata `json:"metadata,omitempty"`
	// Data is a value of one of the types that were added with [Entity.Event], after any upgrades. If a newer program has recorded
	// a type that this one does not know, it is a [json.RawMessage]. An event with an unknown field is an [ErrNotUnderstood], except
	// in the [Reply] to a command, where it is a json.RawMessage too.
	Data any `json:"data"`
}

// eventFields is an [Event] without its methods.
type eventFields Event

// MarshalJSON implements json.Marshaler. It also calls those methods of Data and its fields that have a pointer receiver.
func (e Event) MarshalJSON() ([]byte, error) {
	data, err := marshal(e.Data)
	if err != nil {
		return nil, err
	}
	e.Data = json.RawMessage(data)
	return json.Marshal((*eventFields)(&e))
}

// eventFormat is the name of the serde of events.
const eventFormat = entityinfo.EventFormat

// Events returns the topic with the events of all keys. Read it like any other topic, in the same app or in another one. Nothing else
// may write to it.
func (e *Entity[S]) Events() topology.Topic[string, Event] { return e.def.eventsTopic() }

func (d *definition) eventsTopic() topology.Topic[string, Event] {
	return topology.NewTopic[string, Event](d.name+"-events", serde.String, eventSerde{d}, topology.Partitions(d.partitions), topology.Retention(topology.Unlimited))
}

type eventSerde struct{ def *definition }

func (eventSerde) Name() string { return eventFormat }

func (eventSerde) Append(dst []byte, e Event) ([]byte, error) { return appendJSON(dst, &e) }

func (s eventSerde) Decode(src []byte) (Event, error) {
	if _, isEvent := statekey.EventVersion(src); !isEvent {
		return Event{}, fmt.Errorf("%w: it is not an event with a version: check that only the app writes to the topic", plan.ErrStray)
	}
	return s.def.decodeEvent(src)
}

func appendJSON(dst []byte, value any) ([]byte, error) {
	encoded, err := json.Marshal(value)
	return append(dst, encoded...), err
}

// decodeEvent decodes and upgrades an event.
func (d *definition) decodeEvent(src []byte) (e Event, err error) {
	var data json.RawMessage
	e.Data = &data
	if err = jsonv2.Unmarshal(src, &e, strictly); err != nil {
		_ = json.Unmarshal(src, &e) // for the version and the key
		err = unclearError{err}
	} else {
		e.Type, e.Data, err = d.decodeData(e.Type, data)
	}
	if err != nil {
		return Event{}, fmt.Errorf("event %d of key %q: %w", e.Version, e.Key, err)
	}
	return e, nil
}

func (d *definition) decodeEvents(encoded []json.RawMessage) (events []Event, err error) {
	for _, src := range encoded {
		e, err := d.decodeEvent(src)
		if err != nil {
			return nil, err
		}
		events = append(events, e)
	}
	return events, nil
}

// decodeData returns the data of an event after all upgrades, and the name of its type.
func (d *definition) decodeData(name string, data json.RawMessage) (_ string, value any, err error) {
	defer recoverTo(&err)
	t := d.events[name]
	if t == nil {
		return name, data, nil
	}
	for value, err = t.decode(data); err == nil && t.upgrade != nil; t = d.events[t.newer.name] {
		value = t.upgrade(value)
	}
	return t.name, value, err
}

// evolve returns the state after an event.
func (d *definition) evolve(state any, e Event) (_ any, err error) {
	defer recoverTo(&err)
	t := d.events[e.Type]
	if t == nil {
		return nil, unclear("event %d of key %q has the type %q, which this program does not know: add it with Event or Upgrade", e.Version, e.Key, e.Type)
	}
	return t.evolve(state, e.Data), nil
}
