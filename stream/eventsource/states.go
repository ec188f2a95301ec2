package eventsource

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/stream/internal/entity/deep"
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
// While a key's state doesn't survive JSON, for example because it has a time zone, its row also holds the events that
// are needed to compute the state. The task stops with advice if they exceed 4 MiB.
//
// If you raise [Version] or change the state's fields, the next deploy will rebuild the table and the stores
// downstream of it, while the previous program keeps running. See [topology.Version].
func (e *Entity[S]) States(name string, events *topology.Stream[string, Event]) *topology.Table[string, S] {
	return e.def.states(name, events).MapValues(func(row stateRow) S {
		state, err := e.def.visibleState(row)
		if err != nil { // can't happen: advance has already applied the same events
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
	Version int64 `json:"version"`
	Parts   int   `json:"parts,omitzero"`
	// State is the key's last state that survived JSON, and Later holds the events since then. Usually there are none.
	State json.RawMessage   `json:"state"`
	Later []json.RawMessage `json:"later,omitempty"`
	// Last is a hash that identifies the last event. It detects a different event with the same version.
	Last string `json:"last"`

	// Folded caches the state after the Later events while the row is in memory. Only advance may use it.
	Folded any `json:"-"`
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
	last := entityinfo.Digest(e.Command, strconv.FormatInt(e.Time.UnixMilli(), 10))[:8]
	reached := place{complete: row.Version, parts: row.Parts}
	after := placeAfter(e)
	switch {
	case e.Key != r.Key:
		return row, fmt.Errorf("an event of key %q has the key %q here: pass the events to States as they are", e.Key, r.Key)
	case after == reached && last != row.Last:
		return row, fmt.Errorf("topic %s has two events with version %d of key %q, and only the entity knows which is its own: "+
			"export the events, which leaves out the stray one, and import them under a new entity name", entityinfo.Events.Of(d.name), e.Version, e.Key)
	case !after.isAfter(reached):
		return row, nil
	case placeBefore(e) != reached:
		return row, fmt.Errorf("event %d of key %q has not reached the table: pass all events of %s to States, from their start and without a filter, "+
			"and reset the app", row.Version+1, e.Key, d.name)
	}
	next, err := d.rowAfter(row, e)
	if err != nil {
		return row, err
	}
	next.Version = after.complete
	next.Parts = after.parts
	next.Last = last
	return next, nil
}

// maxLaterBytes limits the size of stateRow.Later, so that a row fits into its changelog.
const maxLaterBytes = 4 << 20

// rowAfter returns a row with the state after one more event. The caller sets its position.
func (d *definition) rowAfter(row stateRow, e Event) (next stateRow, err error) {
	s := snapshot{State: row.Folded}
	if s.State == nil {
		s.State, err = d.foldRow(row)
		if err != nil {
			return next, err
		}
	}
	event, err := json.Marshal(e)
	if err != nil {
		return next, err
	}
	// Prefer a copy, because other operators see the same event, and the state may keep or modify the event's data. Only
	// the result of an upgrade is likely to differ from its copy.
	copies, err := d.decodeEvent(event)
	eventSurvives := err == nil && deep.Compare(e.Data, copies[0].Data) == nil
	if eventSurvives {
		e = copies[0]
	}
	s.State, err = d.evolve(s.State, e)
	if err != nil {
		return next, err
	}

	encoded, err := s.encode(d)
	if err != nil {
		encoded.loss = "the state can't be encoded: " + err.Error()
	}
	if encoded.loss == "" {
		return stateRow{State: encoded.json}, nil
	}
	next = stateRow{State: row.State, Later: append(slices.Clip(row.Later), event)}
	if !s.stale {
		next.Folded = s.State
	}
	switch {
	case !eventSurvives:
		return next, e.explain(fmt.Errorf("the table can store neither the state nor the event, because both change in JSON: %s", encoded.loss))
	case next.laterBytes() > maxLaterBytes:
		return next, e.explain(fmt.Errorf("the table has stored %d events instead of the state, and has no room for more: %s", len(row.Later), encoded.loss))
	}
	return next, nil
}

func (r stateRow) laterBytes() (size int) {
	for _, event := range r.Later {
		size += len(event)
	}
	return size
}

// foldRow returns the state after all of a row's events. It is nil if there are none.
func (d *definition) foldRow(row stateRow) (state any, err error) {
	events, err := d.decodeEvents(row.Later)
	if err != nil {
		return nil, err
	}
	// If no state has survived yet, State is nil or null, which an unmarshal method might not turn into the zero value.
	startsAtFirstEvent := len(events) > 0 && placeBefore(events[0]) == (place{})
	if row.State != nil && !startsAtFirstEvent {
		if state, err = d.decodeState(row.State); err != nil {
			return nil, err
		}
	}
	return d.evolve(state, events...)
}

// visibleState returns the table's value for a row: the key's latest state that can be encoded.
//
// A decision with several events can pass through a state that can't be encoded, such as a mean of 0/0. The entity
// never stores that state, and downstream operators couldn't store it either.
func (d *definition) visibleState(row stateRow) (any, error) {
	for {
		state, err := d.foldRow(row)
		if err != nil || len(row.Later) == 0 {
			return state, err
		}
		s := snapshot{State: state}
		switch _, err := s.encode(d); {
		case err != nil:
			row.Later = row.Later[:len(row.Later)-1]
		case s.stale:
			return d.foldRow(row)
		default:
			return state, nil
		}
	}
}
