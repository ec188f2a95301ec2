package eventsource

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
)

// origin carries the [Event] fields that have no counterpart in message.
type origin struct {
	Version int64     `json:"version"`
	Time    time.Time `json:"time"`
	Cause   string    `json:"cause,omitempty"`
}

// eventMessage returns the message that passes one of the entity's events to a saga.
func (d *definition) eventMessage(id string, e Event) (message, error) {
	data, err := marshal(e.Data)
	return message{
		Kind: kindEvent, ID: id, Cause: e.Command, Metadata: e.Metadata, Type: e.Type, Data: data, Entity: d.name, Key: e.Key,
		Origin: &origin{Version: e.Version, Time: e.Time, Cause: e.Cause},
	}, err
}

// envelope returns the event in a message, without its data.
func (m *message) envelope() Event {
	from := cmp.Or(m.Origin, &origin{})
	return Event{Version: from.Version, Key: m.Key, Type: m.Type, Time: from.Time, Command: m.Cause, Cause: from.Cause, Metadata: m.Metadata}
}

// reactionInvocations returns the handler invocations for an event message.
//
// Usually there is one. But while the message was in flight or parked, a deploy may have added upgrades that split
// the event. The key then handles its own parts in order, and forwards the parts that belong to other keys. A
// forwarded part can arrive after later events that the source sent directly to those keys.
func (d *definition) reactionInvocations(key string, m *message) (invocations []invocation, err error) {
	defer plan.Catch(&err)
	if err := m.checkEnvelope(); err != nil {
		return nil, err
	}
	reactions := slices.DeleteFunc(slices.Clone(d.reactions), func(r *handler) bool { return r.other.name != m.Entity })
	if len(reactions) == 0 {
		return nil, d.noFunctionFor(m)
	}
	source := reactions[0].other
	parts, err := source.decodeData(m.envelope(), m.Data)
	if err != nil {
		return nil, err
	}
	wantsType := func(r *handler) bool {
		return r.name == m.Type || slices.Contains(source.predecessorsOf(r.name), m.Type)
	}
	if !slices.ContainsFunc(reactions, wantsType) {
		return nil, d.noFunctionFor(m)
	}
	isSplit := slices.Contains(source.splitTypes(), m.Type)
	for _, e := range parts {
		i := slices.IndexFunc(reactions, func(r *handler) bool { return r.name == e.Type })
		if i < 0 {
			continue
		}
		target := key
		if isSplit {
			target = reactions[i].key(e)
		}
		if target == key {
			invocations = append(invocations, invocation{reactions[i].run, e})
		} else if target != "" {
			invocations = append(invocations, forwardPart(source, target, e))
		}
	}
	return invocations, nil
}

// forwardPart returns the invocation that sends a part of an event to another key of the saga.
func forwardPart(source *definition, key string, part Event) invocation {
	return invocation{run: func(_ any, d *Decision, _ any) error {
		m, err := source.eventMessage(ownID(d.CommandID, strconv.Itoa(part.Part)), part)
		if invalid := m.check(key); invalid != nil { // an invalid key from user input must not block the saga
			d.refused = errors.Join(d.refused, fmt.Errorf("%s does not get the event %s: %w", d.def.name, part.Type, invalid))
			return nil
		}
		d.add(effect{value: delivery{}, message: m, to: entityinfo.Step{Entity: d.def.name, Key: key}}, err)
		return nil
	}}
}
