package eventsource

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"time"

	"github.com/leatlog/leat/internal/engine/plan"
	"github.com/leatlog/leat/internal/engine/statekey"
	"github.com/leatlog/leat/internal/mutant"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/stream/internal/encoded"
	"github.com/leatlog/leat/topology"
)

// outcomes remembers what became of the recent commands of a partition.
//
// A command reaches an entity twice if its caller retries, and also if the topic is read again: Kafka deletes the offsets of an app that
// was stopped for a week, and people move offsets by hand. Deciding again would book a deposit twice. So nothing here depends on offsets.
// The invariant is:
//
//	A command is decided only if its outcome would still be remembered had it been decided before.
//
// Outcomes are kept in two generations, which are windows of the store. A generation is named after the timestamp of the command that has
// begun it. The first command that is later by a whole period begins the next one, and the oldest is then dropped as a whole:
//
//	       forgotten       |     previous     |     current
//	-----------------------+------------------+---------------> timestamps of commands
//	       refused         |          looked up in both
//
// A generation has only commands that are older than the start of the next one. So every forgotten command is older than the start of the
// previous generation, and such commands are refused as expired. A retry has a later timestamp than its original, so it moves the outcome
// to the current generation.
//
// The timestamps are those that the cluster has given the records. So a backlog is decided however long the app was stopped, and the clocks
// of senders do not matter.
//
// The rejected alternative is a table with a time-to-live. It would need an index row and two tombstones for each command.
type outcomes struct {
	store             plan.Store
	previous, current int64
	// now is the wall time in milliseconds.
	now int64
}

// outcome is a row of the store. The events are in the history.
type outcome struct {
	Fingerprint string   `json:"command"`
	Version     int64    `json:"version"`
	Events      int64    `json:"events,omitempty"`
	Error       *refusal `json:"error,omitempty"`
	// Imported is set if an import has derived the row from events. Events don't hold their command, so there is no fingerprint.
	Imported bool `json:"imported,omitempty"`
	// Unclear is set in place of the other fields if the command was refused only for now, and so has no outcome yet.
	Unclear *unclearRecord `json:"unclear,omitempty"`
	// Refused is set with Error if the command came from a stream.
	Refused *refusedCommand `json:"refused,omitempty"`
}

type refusedCommand struct {
	Key     string    `json:"key"`
	Since   time.Time `json:"since"`
	Message message   `json:"message"`
}

// outcomesStore returns the store. Its windows have no real size, because the period may change with a deploy.
func outcomesStore(entity string) *encoded.Store {
	name := entity + "-outcomes"
	return encoded.NewStore(state.Spec{
		Name: name, Topic: name, Kind: state.Window, WindowSize: time.Millisecond, Retention: time.Millisecond, KeyFormat: "string", ValueFormat: "json(outcome)",
	})
}

// decidedStore returns the store with the outcomes of the commands of streams. A stream sends all its commands again when its app is reset
// or gets another id, which can be years later. So these are never forgotten. They are in the outcomes too.
// An import adds the commands of its events, whoever sent them.
func decidedStore(entity string) *encoded.Store {
	name := entity + "-decided"
	return encoded.NewStore(state.Spec{Name: name, Topic: name, KeyFormat: "string", ValueFormat: "json(outcome)"})
}

// findOutcome returns what is remembered of the id of the message, or nil.
func (h *handling) findOutcome() (*outcome, error) {
	first, err := h.remember.find(h.key, h.message.ID)
	decided := first != nil && first.Unclear == nil
	if err != nil || decided {
		return first, err
	}
	store, err := h.decided.In(h.c)
	if err != nil {
		return nil, err
	}
	row, found, err := store.Get(nil, []byte(rowKey(h.key, h.message.ID)))
	if err != nil || !found {
		return first, err
	}
	kept := &outcome{}
	if err := json.Unmarshal(row, kept); err != nil {
		return nil, err
	}
	if kept.Imported || h.fromStream() {
		return kept, nil
	}
	return first, nil
}

// keepOutcome remembers the outcome of the command of a stream for ever.
func (h *handling) keepOutcome(first outcome) error {
	store, err := h.decided.In(h.c)
	if err != nil {
		return err
	}
	row, err := json.Marshal(&first)
	return cmp.Or(err, store.Put([]byte(rowKey(h.key, h.message.ID)), row, h.remember.now))
}

// metadataKey is the key of the row with the two generations, 8 bytes each.
var metadataKey = statekey.WindowKey(nil, -1, nil)

// openOutcomes reads the metadata row, or creates it.
func openOutcomes(c *topology.ProcessorContext, store plan.Store, history state.Reader) (o outcomes, err error) {
	o = outcomes{store: store, now: c.WallTime().UnixMilli()}
	row, found, err := store.Get(nil, metadataKey)
	if err != nil {
		return o, err
	}
	if !found || len(row) < 16 {
		// Any events were imported, or their outcomes are lost. The commands that have caused them are not later than they are.
		err := history.Scan(nil, nil, false, func(_, encoded []byte) bool {
			var e struct{ Time time.Time }
			_ = json.Unmarshal(encoded, &e) // the key of a bad event reports it
			o.previous = max(o.previous, e.Time.UnixMilli()+1)
			return true
		})
		o.current = o.previous
		if err != nil {
			return o, err
		}
		return o, o.writeMetadata()
	}
	o.previous = int64(binary.BigEndian.Uint64(row))
	o.current = int64(binary.BigEndian.Uint64(row[8:]))
	return o, nil
}

// writeMetadata writes the metadata row. Its timestamp tells a restore which windows have expired.
func (o *outcomes) writeMetadata() error {
	row := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(o.previous)), uint64(o.current))
	return o.store.Put(metadataKey, row, o.previous)
}

// expired reports whether the outcome of a command that was stored at this time may be forgotten.
func (o *outcomes) expired(sent time.Time) bool { return sent.UnixMilli() < o.previous }

// advance begins a new generation if a command is late enough.
func (o *outcomes) advance(sent time.Time, remember time.Duration) error {
	if sent.UnixMilli()-o.current < remember.Milliseconds() {
		return nil
	}
	o.previous = o.current
	o.current = sent.UnixMilli()
	if err := o.store.DeleteBefore(statekey.WindowKey(nil, o.previous, nil)); err != nil {
		return err
	}
	return o.writeMetadata()
}

func outcomeKey(generation int64, key, id string) []byte {
	return append(append(append(statekey.WindowKey(make([]byte, 0, 9+len(key)+len(id)), generation, nil), key...), '\t'), id...)
}

// find returns the outcome of a command, or nil. It looks in both generations.
func (o *outcomes) find(key, id string) (*outcome, error) {
	for i, window := range []int64{o.current, o.previous} {
		row, found, err := o.store.Get(nil, outcomeKey(window, key, id))
		missing := !found || (i == 1 && mutant.Is(mutant.PreviousOutcomesIgnored))
		if err == nil && missing {
			continue
		}
		if err == nil && window != o.current {
			err = o.store.Put(outcomeKey(o.current, key, id), row, o.now)
		}
		if err != nil {
			return nil, err
		}
		first := &outcome{}
		return first, json.Unmarshal(row, first)
	}
	return nil, nil
}

func (o *outcomes) add(key, id string, first outcome) error {
	row, err := json.Marshal(&first)
	if err != nil {
		return err
	}
	return o.store.Put(outcomeKey(o.current, key, id), row, o.now)
}
