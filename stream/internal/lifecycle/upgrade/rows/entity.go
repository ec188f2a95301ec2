package rows

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/statekey"
)

// This file converts the stores of an entity from 5b39a483. Its events and commands have today's format.

// Timeouts collects an entity's timeouts. They had the layout [Timers] in a store of their own:
//
//	| 't' (1) | due | key, a tab, and the type |  ->  | 1 (1) | length (4) | the message as JSON |
type Timeouts map[string][]byte

// Add applies a row that a Converter has written.
func (t Timeouts) Add(r Row) error {
	delete(t, string(r.Key))
	if r.Value != nil && r.Key[0] == entryRow {
		t[string(r.Key)] = slices.Clone(r.Value)
	}
	return nil
}

// Write passes the rows for the entity's store [entityinfo.Pending] to write. A timeout's type becomes its name.
func (t Timeouts) Write(write func(Row) error) error {
	const idAt, messageAt = 1 + numberSize, 1 + 4
	for _, oldKey := range slices.Sorted(maps.Keys(t)) {
		old := t[oldKey]
		var message map[string]json.RawMessage
		if len(oldKey) < idAt || len(old) < messageAt || json.Unmarshal(old[messageAt:], &message) != nil || message["type"] == nil {
			return ErrLayout
		}
		key, name, _ := strings.CutLast(oldKey[idAt:], entityinfo.KeySeparator)
		due := numberAt([]byte(oldKey[1:]), 0)
		message["name"] = message["type"]
		row, err := json.Marshal(entityinfo.PendingRow[any]{Message: message, Due: time.UnixMilli(due).UTC()})
		if err != nil {
			return err
		}
		if err := write(Row{Key: []byte(entityinfo.RowKey(entityinfo.TimeoutRow, key, name)), Value: row}); err != nil {
			return err
		}
		if err := write(Row{Key: []byte(entityinfo.RowKey("due", fmt.Sprintf("%016d", due), key, name)), Value: []byte("{}")}); err != nil {
			return err
		}
	}
	return nil
}

// ImportOutcome marks a remembered command's outcome as imported, so that any command with its ID counts as a retry. The
// row's fingerprint covers the command's JSON as it was sent, and today's covers a canonical form. ok is false for the store's
// other row, which stays as it is.
func ImportOutcome(r Row) (_ Row, ok bool, err error) {
	if generation, _, _ := statekey.SplitWindowKey(r.Key); generation < 0 || r.Value == nil {
		return r, generation >= 0, nil
	}
	var outcome map[string]json.RawMessage
	if json.Unmarshal(r.Value, &outcome) != nil || outcome == nil {
		return r, false, ErrLayout
	}
	outcome["imported"] = json.RawMessage("true")
	r.Value, err = json.Marshal(outcome)
	return r, true, err
}

// Decisions derives the rows of the store [entityinfo.Decided] from a partition's events. They keep an entity from deciding a
// stream's commands again after a reset.
type Decisions struct {
	// key and events describe the previous event's command. A command's events are adjacent.
	key    string
	events int64
}

// Add returns the row for the command of the next event. ok is false if the event names none.
func (d *Decisions) Add(event []byte) (_ Row, ok bool, err error) {
	var e struct {
		Key, Command string
		Version      int64
	}
	if json.Unmarshal(event, &e) != nil {
		return Row{}, false, ErrLayout
	}
	key := entityinfo.AppendOutcomeKey(nil, e.Key, e.Command)
	if string(key) != d.key {
		*d = Decisions{key: string(key)}
	}
	d.events++
	outcome, err := json.Marshal(entityinfo.Outcome{Version: e.Version, Events: d.events, Imported: true})
	return Row{Key: key, Value: outcome}, e.Command != "", err
}
