package eventsource

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"time"

	"github.com/leatlog/leat/internal/plan"
	"github.com/leatlog/leat/internal/plan/entityinfo"
	"github.com/leatlog/leat/internal/plan/statekey"
	"github.com/leatlog/leat/state"
	"github.com/leatlog/leat/topology"
)

// outcomes deduplicates commands by remembering the results of a partition's recent commands.
//
// A command arrives twice if its caller retries, or if the topic is reread. Rereading does happen: Kafka deletes the
// offsets of an app that has been stopped for a week, and people reset offsets by hand. Deduplication therefore can't
// rely on offsets. The invariant is:
//
//	A command is decided only if it is recent enough that an earlier outcome would still be stored.
//
// Outcomes are kept in two generations, each of which is a window in the store. A generation is identified by its
// first command's timestamp. When a command arrives a full Remember period after that timestamp, a new generation
// starts and the oldest generation is dropped:
//
//	       forgotten       |     previous     |     current
//	-----------------------+------------------+---------------> command timestamps
//	       refused         |          looked up in both
//
// Every forgotten command is thus older than the start of the previous generation, and commands that old are refused
// as expired. A retry has a later timestamp than the original, so it copies the outcome to the current generation.
//
// The timestamps are the cluster's append times. A backlog is therefore processed no matter how long the app was
// down, and senders' clocks are irrelevant.
//
// We don't use a table with a time-to-live, because it would cost an index row and two tombstones per command.
type outcomes struct {
	store             plan.Store
	previous, current int64
	// now is the wall time in milliseconds.
	now int64
}

// outcome is a command's stored result. It only counts the events, which can be read from the history store.
type outcome struct {
	Fingerprint string `json:"command"`
	entityinfo.Outcome
	Error *refusal `json:"error,omitempty"`
	// Unclear marks a command that was only refused temporarily and may be retried. If it is set, the other fields are
	// empty.
	Unclear *unclearRecord `json:"unclear,omitempty"`
	// Refused keeps a stream's refused command for [Client.Refused], because streams don't read replies.
	Refused *refusedCommand `json:"refused,omitempty"`
}

type refusedCommand struct {
	Key     string    `json:"key"`
	Since   time.Time `json:"since"`
	Message message   `json:"message"`
}

// outcomesStore declares the store for recent outcomes. Its window size and retention are fixed placeholders, so that
// changing the Remember period doesn't change the store's declaration. [outcomes.advance] expires the rows instead.
func outcomesStore(entity string) *rawStore {
	name := entityinfo.Outcomes.Of(entity)
	return newRawStore(state.Spec{
		Name: name, Topic: name, Kind: state.Window, WindowSize: time.Millisecond, Retention: time.Millisecond, KeyFormat: "string", ValueFormat: "json(outcome)",
	}, ownerOfOutcome)
}

// decidedStore declares the store for outcomes that never expire. A stream resends all of its commands when its app
// is reset or renamed, possibly years later, so their outcomes are stored here as well as in the outcomes store. An
// import also adds the command ID of every imported event.
func decidedStore(entity string) *rawStore {
	name := entityinfo.Decided.Of(entity)
	return newRawStore(state.Spec{Name: name, Topic: name, KeyFormat: "string", ValueFormat: "json(outcome)"}, ownerOfDecided)
}

// findOutcome returns the outcome stored for the message's ID, or nil.
func (h *handling) findOutcome() (*outcome, error) {
	first, err := h.remember.find(h.key, h.message.ID)
	decided := first != nil && first.Unclear == nil
	if err != nil || decided {
		return first, err
	}
	row, found, err := h.keptOutcomes.Get(nil, entityinfo.AppendOutcomeKey(nil, h.key, h.message.ID))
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

// keepOutcome permanently stores the outcome of a command sent by a stream.
func (h *handling) keepOutcome(first outcome) error {
	row, err := json.Marshal(&first)
	return cmp.Or(err, h.keptOutcomes.Put(entityinfo.AppendOutcomeKey(nil, h.key, h.message.ID), row, h.remember.now))
}

// metadataKey identifies the row that holds the two generations' start times, 8 bytes each.
var metadataKey = statekey.WindowKey(nil, -1, nil)

// openOutcomes reads the metadata row, or creates it.
func openOutcomes(c *topology.ProcessorContext, store plan.Store, history state.Reader) (o outcomes, err error) {
	o = outcomes{store: store, now: c.WallTime().UnixMilli()}
	row, found, err := store.Get(nil, metadataKey)
	if err != nil {
		return o, err
	}
	if !found || len(row) < 16 {
		// If events exist without a metadata row, they were imported or their outcomes were lost. A command is never newer
		// than its events, so treat all commands up to the newest event as expired.
		err := history.Scan(nil, nil, false, func(_, encoded []byte) bool {
			var e struct{ Time time.Time }
			_ = json.Unmarshal(encoded, &e) // a bad event is reported when its key is loaded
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

// expired reports whether a command appended at the given time is so old that its outcome may have been dropped.
func (o *outcomes) expired(sent time.Time) bool { return sent.UnixMilli() < o.previous }

// advance starts a new generation once the current generation spans the remember period.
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
	return entityinfo.AppendOutcomeKey(statekey.WindowKey(make([]byte, 0, 9+len(key)+len(id)), generation, nil), key, id)
}

// find returns the outcome of a command, or nil. It looks in both generations.
func (o *outcomes) find(key, id string) (*outcome, error) {
	for _, window := range []int64{o.current, o.previous} {
		row, found, err := o.store.Get(nil, outcomeKey(window, key, id))
		if err == nil && !found {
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
