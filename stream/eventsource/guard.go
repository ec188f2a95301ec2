package eventsource

import (
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/shape"
)

// planned describes the entity for the app's plan. Package catalog checks this description against the stored catalog.
func (d *definition) planned() entityinfo.Entity {
	e := entityinfo.Entity{Name: d.name, FormerApp: d.formerApp, Model: newSnapshotSerde(d).model, Partitions: d.wantedPartitions, Code: code{d}}
	add := func(kind, from string, t dataType) {
		removed := slices.Compact(slices.Sorted(slices.Values(t.removed)))
		e.Types = append(e.Types, entityinfo.Type{Kind: kind, Name: t.name, From: from, Shape: shape.Of(t.goType, "json()"), Removed: removed})
	}
	for _, t := range d.events {
		add(entityinfo.EventKind, "", t.dataType)
	}
	for r, h := range d.handlers {
		switch r.kind {
		case kindCommand:
			add("command", "", h.dataType)
		case kindEvent:
			add(entityinfo.ReactionKind, r.other, h.dataType)
		case kindResult:
			add(entityinfo.CallKind, "", h.dataType)
			add("result of", "", dataType{h.name, h.call.value.goType, h.call.value.strictness})
		default:
			add(string(r.kind), r.other, h.dataType)
		}
	}
	slices.SortFunc(e.Types, func(a, b entityinfo.Type) int { return strings.Compare(a.String(), b.String()) })
	return e
}

// code implements entityinfo.Code.
type code struct{ def *definition }

func (c code) CheckEvent(event []byte) error {
	_, err := c.def.decodeEvent(event)
	return err
}

func (c code) CheckValues(event []byte) error {
	e, data, err := decodeEnvelope(event)
	if err != nil {
		return err
	}
	value, err := c.def.events[e.Type].decode(data)
	if err != nil {
		return err
	}
	again, err := marshal(value)
	if err != nil {
		return err
	}
	return compareValues(parse(data), parse(again), "")
}

// compareValues returns an error if decoding and re-encoding changed any value in the stored JSON. A field that is
// missing from read was either empty or deliberately removed, so it counts as changed only if the stored value was
// null.
func compareValues(stored, read any, path string) error {
	switch stored := stored.(type) {
	case map[string]any:
		fields, _ := read.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(stored)) {
			value, found := fields[name]
			if !found && stored[name] != nil {
				continue
			} else if !found {
				value = "a zero"
			}
			if err := compareValues(stored[name], value, path+"."+name); err != nil {
				return err
			}
		}
		return nil
	case []any:
		elements, _ := read.([]any)
		for i := range min(len(stored), len(elements)) {
			if err := compareValues(stored[i], elements[i], path); err != nil {
				return err
			}
		}
		return nil
	case json.Number:
		a, _ := new(big.Rat).SetString(stored.String())
		if b, _ := new(big.Rat).SetString(fmt.Sprint(read)); a != nil && b != nil && a.Cmp(b) == 0 {
			return nil
		}
	default:
		if stored == read {
			return nil
		}
	}
	return fmt.Errorf("the value of %q would change", strings.TrimPrefix(path, "."))
}

func (c code) CheckMessage(encoded []byte) error {
	var m message
	if json.Unmarshal(encoded, &m) != nil || m.lacksOutcome() {
		return nil // no version could decode the message, and the entity will skip it
	}
	if h := c.def.handlers[route{kind: kindResult, name: m.Type}]; h != nil && m.Kind == kindCall {
		_, err := h.decode(m.Data)
		return err
	}
	_, err := c.def.invocations("", &m)
	return err
}

// lacksOutcome reports whether the message is of a kind that must carry an outcome, but has none.
func (m *message) lacksOutcome() bool {
	return (m.Kind == kindOutcome || m.Kind == kindResult) && m.Outcome == nil
}

func (c code) Normalize(event []byte) (n entityinfo.EncodedEvent, err error) {
	var data json.RawMessage
	e := Event{Data: &data}
	if err := jsonv2.Unmarshal(event, &e, strictly); err != nil {
		return n, err
	}
	if err := checkName("key", e.Key); err != nil {
		return n, err
	}
	if e.Version < 1 || e.Time.UnixMilli() <= 0 {
		return n, errors.New("the event needs a version of at least 1, and a time after 1970")
	}
	if e.Part != 0 || e.Parts != 0 {
		return n, errors.New("it is only a part of a stored event: import the result of --export-events")
	}
	e.Time = e.Time.UTC()
	e.Data = data // missing data is encoded as null
	n = entityinfo.EncodedEvent{Key: e.Key, Version: e.Version, Time: e.Time}
	if checkName("id", e.Command) == nil {
		n.Command = e.Command
	}
	n.JSON, err = json.Marshal((*eventFields)(&e))
	if len(n.JSON) > maxDecisionBytes {
		err = fmt.Errorf("the event has %d bytes: use at most %d", len(n.JSON), maxDecisionBytes)
	}
	return n, err
}

func (c code) Evolve(state any, event []byte) (any, error) {
	parts, err := c.def.decodeEvent(event)
	if err != nil {
		return nil, err
	}
	return c.def.evolve(state, parts...)
}

func (code) EncodeState(state any) ([]byte, error) { return marshal(state) }
