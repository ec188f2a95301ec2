package eventsource

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"

	"github.com/leatlog/leat/internal/entity/entityinfo"
	"github.com/leatlog/leat/topology"
	"github.com/leatlog/leat/topology/serde"
)

// States returns a table with the current state of every key that has events. You can join it, aggregate it, query
// it, or write it to a database:
//
//	orders.States("all-orders", t.From(orders.Events())).ToSink("rows", postgres.Upsert(url, "orders", toRow))
//
// The table is computed with the entity's event handlers, so it also works in apps that don't run the entity. name is
// the store's name. events must be the unfiltered [Entity.Events] topic, read from the beginning. A missing event
// stops the task, regardless of the error policy.
//
// If you raise [Version] or change the state's fields, the next deploy will rebuild the table and the stores
// downstream of it, while the previous program keeps running. See [topology.Version].
func (e *Entity[S]) States(name string, events *topology.Stream[string, Event]) *topology.Table[string, S] {
	return e.def.states(name, events).MapValues(func(row stateRow) S {
		state, err := e.def.decodeState(row.State)
		if err != nil { // can't happen: advance has already decoded the same bytes
			panic(err)
		}
		return as[S](state)
	}, topology.Named(name+"-decoded"), topology.OnError(topology.Fail()))
}

// stateRow is a row in the [Entity.States] table. The state is kept encoded because an event handler may modify it in
// place while a downstream join or aggregation still needs the previous value.
type stateRow struct {
	// Version is the last event that was applied completely. Parts counts the applied parts of the next event, if that
	// event is split.
	Version int64           `json:"version"`
	Parts   int             `json:"parts,omitzero"`
	State   json.RawMessage `json:"state"`
	// Later holds events that aren't reflected in State yet, because the resulting state can't be encoded as JSON (it may
	// contain NaN, for example). The entity itself doesn't encode its state after every event, so a valid history can
	// pass through such states.
	Later []json.RawMessage `json:"later,omitempty"`
	// Last is a hash that identifies the last event. It detects a different event with the same version.
	Last string `json:"last"`
}

func (d *definition) states(name string, events *topology.Stream[string, Event]) *topology.Table[string, stateRow] {
	format := entityinfo.StatesFormat(d.name, newSnapshotSerde(d).model)
	return events.GroupByKey().AggregateRecord(name, d.advance,
		topology.ValueSerde(serde.WithName(format, serde.JSON[stateRow]())), topology.OnError(topology.Fail()))
}

// advance applies an event to a row. It skips events that the row already includes, which reappear if the app's
// offsets are rewound.
func (d *definition) advance(row stateRow, r *topology.Record[string, Event]) (stateRow, error) {
	e := r.Value
	last := digest(e.Command, strconv.FormatInt(e.Time.UnixMilli(), 10))[:8]
	reached := place{complete: row.Version, parts: row.Parts}
	after := placeAfter(e)
	switch {
	case e.Key != r.Key:
		return row, fmt.Errorf("an event of key %q has the key %q here: pass the events to States as they are", e.Key, r.Key)
	case after == reached && last != row.Last:
		return row, fmt.Errorf("topic %s-events has two events with version %d of key %q, and only the entity knows which is its own: "+
			"export the events, which leaves out the stray one, and import them under a new entity name", d.name, e.Version, e.Key)
	case !after.isAfter(reached):
		return row, nil
	case placeBefore(e) != reached:
		return row, fmt.Errorf("event %d of key %q has not reached the table: pass all events of %s to States, from their start and without a filter, "+
			"and reset the app", row.Version+1, e.Key, d.name)
	}
	var err error
	if reached == (place{}) {
		row.State, err = marshal(reflect.Zero(d.state).Interface())
		if err != nil {
			return row, err
		}
	}
	encoded, err := json.Marshal(e) // encode first, because the event handler may modify the data
	if err != nil {
		return row, err
	}
	state, err := d.stateAfter(row, e)
	if err != nil {
		return row, err
	}
	next := stateRow{Version: after.complete, Parts: after.parts, Last: last}
	next.State, err = marshal(state)
	if err == nil {
		_, err = d.decodeState(next.State)
	}
	if err != nil && len(row.Later) < maxLater {
		next.State = row.State
		next.Later = append(slices.Clip(row.Later), encoded)
		err = nil
	}
	return next, err
}

// maxLater is the maximum number of unapplied events in stateRow.Later.
const maxLater = 1000

// stateAfter returns the state of a row after one more event.
func (d *definition) stateAfter(row stateRow, e Event) (state any, err error) {
	events, err := d.decodeEvents(row.Later)
	events = append(events, e)
	if err == nil && placeBefore(events[0]) != (place{}) {
		state, err = d.decodeState(row.State)
	}
	for _, e := range events {
		if err == nil {
			state, err = d.evolve(state, e)
		}
	}
	return state, err
}
